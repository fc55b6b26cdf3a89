#!/usr/bin/env bash
# What a request costs, beside Redis: servers and redis-benchmark take turns on one machine, 95 % GET and 5 % SET of 100,000 keys.
# Counted is the processor time of all processes of a server, per request, which other load disturbs least; throughput and
# latencies of the reads stand beside it. Prints a table of medians, and writes it as bars to the file named by PLOT.
#
#   peers.sh [one_node | streams | at_one | at_quorum]...
#
# PEER names another server than redis-server, such as valkey-server.
# TURNS is how often each server has its turn, LONGER how many times as long as usual that is: TURNS=10 LONGER=60 makes it ten
# minutes and more under full load. Three nodes that share two processors have one thread each, or THREADS.
#
# Needs cargo, perl, redis-server and redis-tools; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=512MiB
readonly FIRST=${FIRST:-28400} REDIS=${REDIS:-22300}
readonly TURNS=${TURNS:-9} LONGER=${LONGER:-1} THREADS=${THREADS:-1}
source benches/lib/cluster.sh
source benches/lib/redis.sh

# One server has a processor to itself; a cluster and what drives it share all.
generator=()
if [[ $(nproc) -gt 1 ]]; then server=(taskset -c 0) generator=(taskset -c 1); fi

# One turn: microseconds of processor time per request, reads per second, p50, p99 and p99.9 in ms.
turn() {
    local port=$1 connections=$2 pipeline=$3 size=$4 count=$5 before after run processes flags
    read -ra processes <<<"$6"
    read -ra flags <<<"$7"
    run=(redis-benchmark -p "$port" -c "$connections" -P "$pipeline" -d "$size" --precision 3 "${flags[@]}")
    before=$(ticks "${processes[@]}")
    "${generator[@]}" "${run[@]}" -t "${MOSTLY:-get}" -n "$count" 2>/dev/null | tr '\r' '\n' >"$WORK/reads"
    "${generator[@]}" "${run[@]}" -t set -n $((count / 19)) &>/dev/null
    after=$(ticks "${processes[@]}")
    # It tells p99.9 only among the steps towards 100 %, and all else in a summary after them.
    awk -v cpu=$((after - before)) -v count=$((count + count / 19)) '
        $2 == "<=" && $1 + 0 >= 99.9 && !rare { rare = $3 }
        /throughput summary/ { reads = $3 }
        /^ *avg +min +p50/ { getline; median = $3; high = $5 }
        END { print cpu * 10000 / count, reads, median, high, rare }' "$WORK/reads"
}

median() {
    sort -g | awk '{ value[NR] = $1 } END { print value[int((NR + 1) / 2)] }'
}

# compare NAME CONNECTIONS PIPELINE BYTES COUNT, with two sides, each a name, a port, its processes and options of the benchmark.
compare() {
    local what=$1 load=("${@:2:3}" $(($5 * LONGER))) turn side order
    for side in 0 1; do
        # shellcheck disable=SC2086 # Several options.
        "${generator[@]}" redis-benchmark -p "${port[side]}" -c 50 -P 16 -d "$4" -n 1000000 -t set ${options[side]} &>/dev/null
        : >"$WORK/side$side"
    done
    for ((turn = 0; turn < TURNS; turn++)); do
        if ((turn % 2)); then order=(1 0); else order=(0 1); fi
        for side in "${order[@]}"; do
            turn "${port[side]}" "${load[@]}" "${pids[side]}" "${options[side]}" >>"$WORK/side$side"
        done
    done
    local ratios line=()
    ratios=$(paste -d ' ' "$WORK/side0" "$WORK/side1" | awk '{ print $1 / $6 }' | sort -g |
        awk '{ value[NR] = $1 } END { printf "%.2f (%.2f to %.2f)", value[int((NR + 1) / 2)], value[1], value[NR] }')
    for side in 0 1; do
        for column in 1 2 3 4 5; do line+=("$(cut -d ' ' -f "$column" "$WORK/side$side" | median)"); done
    done
    printf '| %s | %.2f | %.2f | %s | %.0f | %.0f | %.2f, %.2f, %.1f | %.2f, %.2f, %.1f |\n' "$what" "${line[0]}" "${line[5]}" \
        "$ratios" "${line[1]}" "${line[6]}" "${line[@]:2:3}" "${line[@]:7:3}" | tee -a "$WORK/table"
}

heading() {
    printf '\n%s\n\n| | Shoal us | Redis us | ratio | Shoal/s | Redis/s | Shoal p50, p99, p99.9 ms | Redis p50, p99, p99.9 ms |\n|---|---|---|---|---|---|---|---|\n' "$1"
}

# A node of its own, on one processor.
lone_node() {
    SEEDS="127.0.0.1:$(port 0 3)" start_node 0 --replicas 1 --threads 1
    ready 0
}

one_node() {
    options=('-r 100000' '-r 100000')
    lone_node
    redis "$REDIS"
    port=("$(port 0 0)" "$REDIS") pids=("${started[@]:0:2}")
    heading "One node on one processor, beside one redis-server"
    compare "50 connections" 50 1 100 200000
    compare "50 connections, 16 at once" 50 16 100 2000000
    compare "4 connections, 64 at once" 4 64 100 3000000
    MOSTLY='set' compare "only SET, 50 connections" 50 1 100 200000
    MOSTLY='set' compare "only SET, 16 at once" 50 16 100 1000000
    compare "1 KiB, 50 connections, 16 at once" 50 16 1024 1000000
}

# Redis has nothing like it.
streams() {
    if [[ -z ${STREAMS:-} ]]; then STREAMS=$(benchmark streams); fi
    lone_node
    local turn before after count=$((5000000 * LONGER))
    for ((turn = 0; turn < TURNS; turn++)); do
        before=$(ticks "${started[0]}")
        "${generator[@]}" "$STREAMS" --node "127.0.0.1:$(port 0 2)" --requests "$count" >"$WORK/reads"
        after=$(ticks "${started[0]}")
        echo "$(((after - before) * 10000000 / count)) $(<"$WORK/reads")"
    done >"$WORK/streams"
    printf '\n%s\n\n| us | reads/s | p50, p99, p99.9 of a batch, ms |\n|---|---|---|\n' \
        "One node on one processor, read through 8 streams of gRPC, 64 keys to a message"
    local column line=()
    for column in 1 2 3 4 5; do line+=("$(cut -d ' ' -f "$column" "$WORK/streams" | median)"); done
    awk '{ printf "| %.2f | %d | %s, %s, %s |\n", $1 / 1000, $2, $3, $4, $5 }' <<<"${line[*]}"
}

at_one() {
    server=() generator=()
    start_nodes --threads "$THREADS"
    redis_cluster
    # In a cluster redis-benchmark has a key for each slot. With -r it would have so many for each that hardly any is found.
    port=("$(port 0 0)" $((REDIS + 1))) options=(--cluster --cluster)
    pids=("${started[*]:0:3}" "${started[*]:3:6}")
    heading "Three nodes, three owners for each key, at ONE, beside Redis Cluster: three masters, each with a replica"
    compare "3 nodes at ONE, 16 at once" 50 16 100 600000
    MOSTLY='set' compare "3 nodes at ONE, only SET, 16 at once" 50 16 100 600000
}

at_quorum() {
    server=() generator=()
    start_nodes --threads "$THREADS" --read-consistency QUORUM --write-consistency QUORUM
    redis "$REDIS"
    port=("$(port 0 0)" "$REDIS") options=('-r 100000' '-r 100000') pids=("${started[*]:0:3}" "${started[3]}")
    heading "Three nodes, three owners for each key, at QUORUM, beside one redis-server"
    compare "3 nodes at QUORUM, 16 at once" 50 16 100 400000
}

build
parts=("$@")
[[ $# -gt 0 ]] || parts=(one_node streams at_one at_quorum)
for part in "${parts[@]}"; do
    "$part"
    end "${started[@]}"
    started=()
    rm -rf "$WORK"/state-*
done
if [[ -n ${PLOT:-} ]]; then perl benches/lib/bars.pl "$(basename "${PEER:-redis-server}")" <"$WORK/table" >"$PLOT"; fi
