#!/usr/bin/env bash
# What a list of MEGABYTES (default 100) costs on three nodes: processor time of a push beside one to a short list, and the p99 of
# other keys while each node in turn is killed and rebuilds it under pushes. It fails if the list loses an item. Prints Markdown.
# Needs cargo, curl, redis-cli and redis-benchmark; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=2GiB
readonly FIRST=${FIRST:-27900} TURNS=${TURNS:-5} ITEMS=$((${MEGABYTES:-100} * 2000))
ITEM=$(printf %0500d 0)
source benches/lib/cluster.sh
source benches/lib/redis.sh
source benches/lib/turns.sh

# The p99 in ms of reads and writes of other keys through a node, for as long as the further arguments run.
p99_during() {
    local port=$1 job
    shift
    "$@" &
    job=$!
    while kill -0 "$job" 2>/dev/null; do
        count "$port" 2000 "-c 4 -r 10000 CL QUORUM SET other__rand_int__ value"
    done >"$WORK/turns"
    wait "$job"
    # shellcheck disable=SC2016 # A field of awk.
    median %.2f '$2'
}

# Starting curl so often would delay the requests that are measured.
is_ready() {
    local status
    {
        printf 'GET /health/ready HTTP/1.0\r\n\r\n' >&3 && read -r _ status _ <&3
    } 2>/dev/null 3<>"/dev/tcp/127.0.0.1/$(port "$1" 1)" && [[ $status == 200 ]]
}

rebuilt() {
    until is_ready "$1"; do sleep 0.1; done
}

build
start_nodes --eviction-policy noeviction
count "$(port 0 0)" "$ITEMS" "-P 100 RPUSH {list}long $ITEM" >/dev/null

echo "| Push to the long list, us | To a short one, us | Ratio |"
echo "|---|---|---|"
for ((turn = 0; turn < TURNS; turn++)); do
    for list in long short; do
        measure "$(port 0 0)" 20000 "LPUSH {list}$list 16-bytes-of-data" "${started[@]:0:NODES}" | tr '\n' ' '
    done
    echo
    redis-cli -p "$(port 0 0)" DEL '{list}short' >/dev/null
done >"$WORK/turns"
# shellcheck disable=SC2016 # Fields of awk.
echo "|$(median %.1f '$1')$(median %.1f '$5')$(median %.2f '$1 / $5')"

echo
echo "| Killed | p99 before, ms | During the rebuild, ms | Rebuild, s | Pushes | Failed |"
echo "|---|---|---|---|---|---|"
for ((dead = 0; dead < NODES; dead++)); do
    via=$(port $(((dead + 1) % NODES)) 0)
    length=$(redis-cli -p "$via" CL QUORUM LLEN '{list}long')
    stdbuf -oL redis-cli -p "$via" -r -1 -i 0.001 RPUSH '{list}long' "$ITEM" >"$WORK/pushes" 2>&1 &
    started[NODES]=$!
    before=$(p99_during "$via" sleep 3)
    end "${started[dead]}"
    began=$EPOCHREALTIME
    start_node "$dead" --eviction-policy noeviction
    during=$(p99_during "$via" rebuilt "$dead")
    took=$(awk "BEGIN { printf \"%.1f\", $EPOCHREALTIME - $began }")
    end "${started[NODES]}"
    pushes=$(grep -c '^[0-9]' "$WORK/pushes")
    now=$(redis-cli -p "$via" CL QUORUM LLEN '{list}long')
    ((now >= length + pushes)) || fail "$length items and $pushes pushes have left $now"
    echo "| $dead |$before$during $took | $pushes | $(grep -c '^[A-Z]' "$WORK/pushes" || true) |"
done
