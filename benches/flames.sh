#!/usr/bin/env bash
# Where the processor time of a node goes: flame graphs of one of three nodes while redis-benchmark has it read or write 100,000
# keys, 16 requests at once over 50 connections. Draws target/flames/{get,set}-at-{one,quorum}.svg. Needs cargo, curl, perf,
# redis-tools and inferno (`cargo install inferno`); all stays on loopback.
#
#   flames.sh [COMMAND-at-LEVEL]...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=512MiB
readonly FIRST=${FIRST:-28800} SECONDS_EACH=${SECONDS_EACH:-4} OUT=${OUT:-target/flames}
source benches/lib/cluster.sh

load() {
    redis-benchmark -p "$(port 0 0)" -c 50 -P 16 -d 100 -r 100000 "$@" &>/dev/null
}

# draw COMMAND LEVEL
draw() {
    local command=$1 level=$2 generator
    start_nodes --read-consistency "$level" --write-consistency "$level"
    load -t set -n 500000
    load -t "$command" -n 100000000 &
    generator=$!
    started+=("$generator")
    sleep 1
    perf record --freq 499 --call-graph dwarf,16384 --output "$WORK/perf.data" --pid "${started[0]}" -- sleep "$SECONDS_EACH" &>"$WORK/perf.log" ||
        fail "$(cat "$WORK/perf.log")"
    end "${started[@]}"
    started=()
    rm -rf "$WORK"/state-*
    perf script --no-inline --input "$WORK/perf.data" 2>/dev/null | inferno-collapse-perf --quiet >"$WORK/stacks"
    inferno-flamegraph --quiet --hash --minwidth 0.5 --title "$command at $level" --subtitle "processor time of the node that is asked" \
        "$WORK/stacks" >"$OUT/$command-at-${level,,}.svg"
}

build
mkdir -p "$OUT"
graphs=("$@")
[[ $# -gt 0 ]] || graphs=({get,set}-at-{one,quorum})
for graph in "${graphs[@]}"; do
    level=${graph#*-at-}
    draw "${graph%-at-*}" "${level^^}"
done
