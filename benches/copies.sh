#!/usr/bin/env bash
# What a death costs the hit ratio where memory holds a tenth of the keys: three nodes, all keys at each of them, an open loop of
# reads at ONE that fills what it misses. One node is killed; printed is the hit ratio in the minute before and in the minute after,
# for each number of sampled reads: one read in so many is repeated at the next owner, whose copy would otherwise be evicted for
# want of readers. copies.sh [SAMPLED_READS...]. Needs cargo, curl and perl; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

settings=("$@")
[[ $# -gt 0 ]] || settings=(0 251 8)
readonly NODES=3 ZONES=(default) MEMORY=16MiB
readonly FIRST=${FIRST:-27650} KEYS=${KEYS:-1000000} RATE=${RATE:-5000} MINUTE=${MINUTE:-60}
source benches/lib/cluster.sh

# Hit ratio of a load of so many seconds, with the requests that SEED stands for.
hits() {
    "$SHOAL" bench --door grpc --node "$(addresses 2)" --keys "$KEYS" --distribution zipf:0.9 --read-ratio 1 --fill --consistency ONE \
        --rate "$RATE" --duration "$1s" --seed "$2" --json >"$WORK/run" 2>"$WORK/load.log" || fail "$(cat "$WORK/load.log")"
    perl -MJSON::PP -0777 -ne 'printf "%.1f %%", 100 * decode_json($_)->{hit_ratio}' "$WORK/run"
}

build
for sampled in "${settings[@]}"; do
    start_nodes --sampled-reads "$sampled"
    hits "$((2 * MINUTE))" 1 >"$WORK/warm"
    before=$(hits "$MINUTE" 2)
    kill -KILL "${started[2]}"
    echo "sampled_reads = $sampled: $before before the kill, $(hits "$MINUTE" 3) in the minute after"
    end "${started[@]}"
    rm -rf "$WORK"/state-*
done
