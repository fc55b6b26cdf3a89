#!/usr/bin/env bash
# Whether what is gone stays gone: one of three owners is frozen for longer than writes are kept for it, ten minutes. Meanwhile
# some keys that it holds are deleted, and others are overwritten by values that expire. When it goes on, no read at QUORUM may find
# any of them, whichever node is asked; within a minute it must have dropped them itself, and none may be found at ONE either.
# Takes eleven minutes and next to no processor time. Needs cargo, curl and redis-cli; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=64MiB
readonly FIRST=${FIRST:-27700} KEYS=${KEYS:-1000} AWAY=${AWAY:-630}
source benches/lib/cluster.sh

# Sends commands, one a line, to a node; prints its answers.
tell() {
    redis-cli -p "$(port "$1" 0)" | sort | uniq -c
}

each() {
    local key
    for ((key = 0; key < KEYS; key++)); do echo "${*//KEY/$key}"; done
}

# How many of the keys a node finds at a level, one after the other.
found() {
    { echo "CL $2"; each GET deleted:KEY; each GET expired:KEY; } | redis-cli -p "$(port "$1" 0)" | grep -c old || true
}

held() {
    curl -sf "http://127.0.0.1:$(port "$1" 1)/metrics" | awk '$1 == "shoal_store_entries" { print $2 }'
}

build
start_nodes
{ echo "CL ALL"; each SET deleted:KEY old; each SET expired:KEY old; } | tell 0
kill -STOP "${started[2]}"
until "$SHOAL" status --node "127.0.0.1:$(port 0 2)" | grep -q ' down '; do sleep 0.5; done
{ echo "CL QUORUM"; each DEL deleted:KEY; each SET expired:KEY new EX 60; } | tell 0
echo "an owner of $((2 * KEYS)) keys, which are deleted or about to expire, is frozen for $AWAY s"
sleep "$AWAY"
kill -CONT "${started[2]}"
revived=0 stale=1
for ((second = 0; second < 60 && stale + $(held 2) > 0; second++)); do
    sleep 1
    stale=0
    for node in 0 1 2; do
        revived=$((revived + $(found "$node" QUORUM)))
        stale=$((stale + $(found "$node" ONE)))
    done
done
echo "after it went on $revived reads at QUORUM found what was gone; after $second s $stale do at ONE, and it holds $(held 2) of them"
((revived == 0 && stale == 0 && $(held 2) == 0))
