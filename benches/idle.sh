#!/usr/bin/env bash
# What a cluster costs that nobody asks anything, by its number of nodes: how long until all see each other, and for each node
# processor time, memory, bytes and packets sent. Real processes, all on this machine: idle.sh [NODES...]. Needs cargo, curl and
# perl; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

sizes=("$@")
[[ $# -gt 0 ]] || sizes=(3 10 30)
readonly ZONES=(a b c) MEMORY=16MiB FIRST=${FIRST:-20000} SECONDS_EACH=${SECONDS_EACH:-20}
NODES=0
source benches/lib/cluster.sh
ulimit -n "$(ulimit -Hn)"

# Processor time of all nodes in hundredths of a second, and bytes and packets over loopback.
counters() {
    local node ticks=0
    for node in "${started[@]}"; do
        ticks=$((ticks + $(awk '{ print $14 + $15 }' "/proc/$node/stat")))
    done
    echo "$ticks" "$(awk '$1 == "lo:" { print $2, $3 }' /proc/net/dev)"
}

ups() {
    "$SHOAL" status --node "127.0.0.1:$(port "$1" 2)" 2>/dev/null | grep -c ' up ' || true
}

build
printf '%5s  %9s  %10s  %10s  %12s  %10s\n' nodes together CPU/node RSS/node sent/node packets
for NODES in "${sizes[@]}"; do
    began=$(date +%s%N)
    for ((i = 0; i < NODES; i++)); do start_node "$i"; done
    for ((i = 0; i < NODES; i++)); do ready "$i"; done
    until (($(ups 0) == NODES && $(ups $((NODES - 1))) == NODES)); do sleep 0.2; done
    together=$((($(date +%s%N) - began) / 1000000))
    sleep 15
    read -r ticks bytes packets <<<"$(counters)"
    sleep "$SECONDS_EACH"
    read -r ticks2 bytes2 packets2 <<<"$(counters)"
    rss=$(for node in "${started[@]}"; do awk '/^VmRSS/ { print $2 }' "/proc/$node/status"; done | sort -n | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }')
    perl -e 'my ($n, $s, $together, $ticks, $bytes, $packets, $rss) = @ARGV;
        printf "%5d  %7.1f s  %8.2f %%  %6.1f MiB  %6.1f KiB/s  %8.0f/s\n",
            $n, $together / 1e3, $ticks / $s / $n, $rss / 1024, $bytes / $s / $n / 1024, $packets / $s / $n' \
        "$NODES" "$SECONDS_EACH" "$together" $((ticks2 - ticks)) $((bytes2 - bytes)) $((packets2 - packets)) "$rss"
    end "${started[@]}"
    started=()
    rm -rf "$WORK"/state-*
done
