#!/usr/bin/env bash
# What atomic operations cost: INCR on three nodes beside one Valkey or Redis, by turns, and the longest wait while the leader of a
# key is killed. Prints medians over the turns in Markdown. PEER names the other server; TURNS may be set. The nodes share the
# processors, so each has one thread, or THREADS. Needs cargo, curl and
# redis-benchmark; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=256MiB
readonly FIRST=${FIRST:-27900} REDIS=27990 TURNS=${TURNS:-5}
# Name, requests, options of redis-benchmark.
readonly LOADS=(
    '100,000 keys, 1 connection|10000|-r 100000 -c 1'
    '100,000 keys, 50 connections|100000|-r 100000 -c 50'
    '100,000 keys, 50 connections, pipelines of 16|200000|-r 100000 -c 50 -P 16'
    'one key, 50 connections|100000|-c 50'
    'one key, 50 connections, pipelines of 16|400000|-c 50 -P 16'
)
# redis-benchmark fills in the number only with -r.
readonly KEY=counter:__rand_int__
source benches/lib/cluster.sh
source benches/lib/redis.sh
source benches/lib/turns.sh

build
start_nodes --threads "${THREADS:-1}"
redis "$REDIS"
leader=$("$SHOAL" explain "$KEY" --node "127.0.0.1:$(port 0 2)" --json | sed -n 's/.*"leader": *"[^"]*:\([0-9]*\)".*/\1/p')
leader=$(((leader - FIRST) / 10))
echo "| | Shoal us | Peer us | Ratio | Shoal/s | Peer/s | Shoal p99 ms |"
echo "|---|---|---|---|---|---|---|"
for load in "${LOADS[@]}"; do
    IFS='|' read -r name requests options <<<"$load"
    for ((turn = 0; turn < TURNS; turn++)); do
        ours=$(measure "$(port "$leader" 0)" "$requests" "$options INCR $KEY" "${started[@]:0:NODES}")
        echo "$ours $(measure "$REDIS" "$requests" "$options INCR $KEY" "${started[NODES]}")"
    done >"$WORK/turns"
    # shellcheck disable=SC2016 # Fields of awk.
    echo "| $name |$(median %.1f '$1')$(median %.1f '$5')$(median %.1f '$1 / $5')$(median %d '$2')$(median %d '$6')$(median %.2f '$3')"
done

other=$(port $(((leader + 1) % NODES)) 0)
for signal in STOP KILL; do
    before=$(redis-cli -p "$other" INCRBY "$KEY" 0)
    (sleep 1 && kill "-$signal" "${started[leader]}") &
    read -r _ _ longest < <(count "$other" 300000 "-c 50 INCR $KEY")
    echo "SIG$signal to the leader: $(($(redis-cli -p "$other" INCRBY "$KEY" 0) - before)) of 300000 counted, longest wait $longest ms"
    # The others need some seconds to make it their leader again.
    if [[ $signal == STOP ]]; then kill -CONT "${started[leader]}" && sleep 10; fi
done
