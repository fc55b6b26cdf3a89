#!/usr/bin/env bash
# What a source bears on three nodes: PROCESSES with CALLERS each miss one key, through Rust, RESP and memcached; then as many keys
# are loaded through a FLUSHALL. The clients are a test's, built with PROFILE. Needs cargo and curl; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=256MiB FIRST=${FIRST:-28300}
source benches/lib/cluster.sh

build
setup="${PROCESSES:-10} ${CALLERS:-100}"
for ((node = 0; node < NODES; node++)); do
    start_node "$node" --memcached "127.0.0.1:$(port "$node" 4)"
    for frontend in 0 2 4; do setup+=" 127.0.0.1:$(port "$node" "$frontend")"; done
done
for ((node = 0; node < NODES; node++)); do ready "$node"; done
# Nodes agree on who grants a lease once each has heard of all others.
sleep 3
SHOAL_STAMPEDE=$setup cargo test --quiet --workspace --profile "${PROFILE:-test}" --test it -- stampede:: --nocapture
