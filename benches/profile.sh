#!/usr/bin/env bash
# Where the processor time of all nodes goes under each load of redis-benchmark: percent of perf's samples, by the function that
# they hit. The store's share is mostly waiting for memory. Needs cargo, curl, perf and redis-tools; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly ZONES=(default) MEMORY=512MiB FIRST=${FIRST:-28900} SECONDS_EACH=${SECONDS_EACH:-4}
# Name, nodes, level, bytes of values, options of redis-benchmark.
readonly LOADS=(
    'GET|1|ONE|100|-t get'
    'SET|1|ONE|100|-t set'
    'GET, pipelines of 16|1|ONE|100|-t get -P 16'
    'GET, pipelines of 64|1|ONE|100|-t get -P 64'
    'SET, pipelines of 16|1|ONE|100|-t set -P 16'
    'GET of 1 KiB, pipelines of 16|1|ONE|1024|-t get -P 16'
    'three nodes, GET at ONE, pipelines of 16|3|ONE|100|-t get -P 16'
    'three nodes, SET at ONE, pipelines of 16|3|ONE|100|-t set -P 16'
    'three nodes, GET at QUORUM, pipelines of 16|3|QUORUM|100|-t get -P 16'
    'three nodes, INCR|3|QUORUM|100|-t incr'
)
source benches/lib/cluster.sh

shares() {
    perf report --input "$WORK/perf.data" --stdio --sort sym 2>/dev/null | awk '
        !/%/ || /^#/ { next }
        { part = 7 }
        /tokio|futures|core::future|clock_gettime|epoll/ { part = 5 }
        /prost|h2::|hyper|tonic|shoal_proto::(wire|convert)|peers::server/ { part = 4 }
        /frontend::/ { part = 3 }
        /shoal_store::/ { part = 2 }
        /mem(move|cpy|set)|malloc|free|mi_/ { part = 6 }
        $2 == "[k]" { part = 1 }
        { share[part] += $1; all += $1 }
        END { for (part = 1; part <= 7; part++) printf " %.0f |", 100 * share[part] / all }'
}

build
echo '| | Kernel | Store | RESP | Messages | Runtime | Copies, allocator | Coordinator, replica, other |'
echo '|---|---|---|---|---|---|---|---|'
for load in "${LOADS[@]}"; do
    IFS='|' read -r name NODES level bytes options <<<"$load"
    start_nodes --threads 1 --replicas "$NODES" --read-consistency "$level" --write-consistency "$level"
    run=(redis-benchmark -p "$(port 0 0)" -c 50 -r 100000 -d "$bytes")
    "${run[@]}" -t set -P 16 -n 1000000 &>/dev/null
    pids=$(IFS=,; echo "${started[*]}")
    # shellcheck disable=SC2086
    "${run[@]}" -n 1000000000 $options &>/dev/null &
    started+=($!)
    perf record --freq 2999 --output "$WORK/perf.data" --pid "$pids" -- sleep "$SECONDS_EACH" &>"$WORK/perf.log" ||
        fail "$(<"$WORK/perf.log")"
    end "${started[@]}"
    started=()
    rm -rf "$WORK"/state-*
    echo "| $name |$(shares)"
done
