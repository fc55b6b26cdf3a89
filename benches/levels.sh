#!/usr/bin/env bash
# What each level costs: latencies of reads and writes by level, on three nodes of this machine and a generator beside them,
# at one rate for all, by turns. Prints the medians over the turns in Markdown. TURNS, DURATION and RATE may be set. Needs
# cargo, curl and perl; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=256MiB
readonly FIRST=${FIRST:-27800}
readonly TURNS=${TURNS:-5} DURATION=${DURATION:-5} RATE=${RATE:-2000}
readonly LEVELS=(ONE QUORUM ALL LINEARIZABLE)
source benches/lib/cluster.sh

load() {
    "$SHOAL" bench --node "$(addresses 0)" --keys 10000 --read-ratio 0.8 --value-size 100 --concurrency 48 --json "$@"
}

# One number of the last run.
field() {
    perl -MJSON::PP -0777 -ne 'my $value = decode_json($_); $value = $value->{$_} for split /\./, "'"$1"'"; print "$value\n"' \
        "$WORK/run"
}

median() {
    sort -n "$1" | awk '{ value[NR] = $1 } END { print value[int((NR + 1) / 2)] " (" value[1] " to " value[NR] ")" }'
}

build
start_nodes
load --preload --requests 1000 >"$WORK/run"
for ((turn = 0; turn < TURNS; turn++)); do
    for level in "${LEVELS[@]}"; do
        load --consistency "$level" --rate "$RATE" --warmup 1s --duration "${DURATION}s" >"$WORK/run"
        for what in get_hits.p50_us get_hits.p99_us set.p50_us set.p99_us; do field "$what" >>"$WORK/$level.$what"; done
    done
done
echo "| level | read p50, us | read p99, us | write p50, us | write p99, us |"
echo "|---|---|---|---|---|"
for level in "${LEVELS[@]}"; do
    printf '| %s |' "$level"
    for what in get_hits.p50_us get_hits.p99_us set.p50_us set.p99_us; do printf ' %s |' "$(median "$WORK/$level.$what")"; done
    echo
done
