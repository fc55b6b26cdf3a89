#!/usr/bin/env bash
# Latencies under a load that is sustained: three nodes of Shoal, with three owners for each key, at ONE, and a Redis Cluster of three
# masters with a replica each take turns under the same open loop, 95 % GET and 5 % SET, 20 requests at once. Prints what each had
# to do, what its clients waited and the processor time of all its processes, as a table.
#
# RATE is requests per second, SECONDS_EACH how long each turn lasts, TURNS how many there are of each. Three nodes that share two
# processors need one thread each.
#
# Needs cargo, curl, redis-server and redis-tools; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=512MiB
readonly FIRST=${FIRST:-28600} REDIS=${REDIS:-22500}
readonly RATE=${RATE:-110000} SECONDS_EACH=${SECONDS_EACH:-600} TURNS=${TURNS:-1} THREADS=${THREADS:-1}
source benches/lib/cluster.sh
source benches/lib/redis.sh

turn() {
    local name=$1 port=$2 before after
    shift 2
    before=$(ticks "$@")
    read -ra seen < <("$CLIENTS" --node "127.0.0.1:$port" --cluster --rate "$RATE" --duration "$SECONDS_EACH")
    after=$(ticks "$@")
    [[ ${#seen[@]} -eq 6 ]] || fail "$name did not answer all requests"
    printf '| %s | %s | %s | %s | %s | %s | %s | %.1f |\n' "$name" "${seen[@]}" \
        "$(awk -v cpu=$((after - before)) -v count="${seen[0]}" 'BEGIN { print cpu * 10000 / count }')"
}

build
if [[ -z ${CLIENTS:-} ]]; then CLIENTS=$(benchmark clients); fi
start_nodes --threads "$THREADS"
redis_cluster
printf '| | requests | per second | p50 ms | p99 ms | p99.9 ms | longest ms | us of processor time each |\n|---|---|---|---|---|---|---|---|\n'
for ((i = 0; i < TURNS; i++)); do
    turn Shoal "$(port 0 0)" "${started[@]:0:3}"
    turn "Redis Cluster" $((REDIS + 1)) "${started[@]:3:6}"
done
