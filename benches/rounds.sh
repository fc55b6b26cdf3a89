#!/usr/bin/env bash
# What rounds cost and how fast they mend, between three real nodes. First idle: bytes between nodes and processor time,
# with rounds and (a step of a day) without. Then KEYS keys are written while one owner stands still, through a gateway: how long
# until the owner holds them all, and what was sent? At first with the gateway's hints; then with a gateway that is killed before the
# owner goes on, so that nobody keeps a hint and nobody reads. At last every tenth key is deleted in that way, and must stay so on
# the owner that has missed it. Needs cargo, curl, perl and redis-cli; all stays on loopback, whose bytes are counted: run it in a
# network of its own, unshare -n bash -c 'ip link set lo up; exec benches/rounds.sh'.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=512MiB
readonly FIRST=${FIRST:-27700}
readonly KEYS=${KEYS:-100000} BYTES=${BYTES:-100} IDLE=${IDLE:-60} PATIENCE=${PATIENCE:-60}
readonly GATEWAY=3 ABSENT=2
source benches/lib/cluster.sh

# The sum of a metric over the members.
sum() {
    local i
    for ((i = 0; i < NODES; i++)); do metrics "$i"; done | awk -v name="$1" '$1 ~ "^" name "({|$)" { sum += $2 } END { print sum + 0 }'
}

metrics() {
    curl -sf "http://127.0.0.1:$(port "$1" 1)/metrics"
}

metric() {
    metrics "$1" | awk -v name="$2" '$1 == name { print $2 }'
}

# Clock ticks of processor time that the members have used.
ticks() {
    local i
    for ((i = 0; i < NODES; i++)); do awk '{ print $14 + $15 }' "/proc/${started[i]}/stat"; done | awk '{ sum += $1 } END { print sum }'
}

# Bytes that have passed the loopback device.
wire() {
    awk '/lo:/ { print $2 }' /proc/net/dev
}

now() {
    date +%s.%N
}

idle() {
    local bytes ticks
    bytes=$(wire) ticks=$(ticks)
    sleep "$IDLE"
    awk -v what="$1" -v bytes=$(($(wire) - bytes)) -v ticks=$(($(ticks) - ticks)) -v seconds="$IDLE" -v hertz="$(getconf CLK_TCK)" \
        'BEGIN { printf "idle, %s: %d bytes/s on loopback, %.2f %% of a processor, for all three\n", what, bytes / seconds, 100 * ticks / hertz / seconds }'
}

# Sends commands through a gateway while an owner stands still, and kills the gateway before the owner goes on, or does with it what
# it is told to.
without() {
    start_node "$GATEWAY"
    ready "$GATEWAY"
    sleep 2
    kill -STOP -- "-${started[ABSENT]}"
    sleep 8
    redis-cli -p "$(port "$GATEWAY" 0)" --pipe >"$WORK/pipe" 2>&1 || fail "$(tail -3 "$WORK/pipe")"
    tail -1 "$WORK/pipe"
    # What it still has to pass on.
    sleep 5
    "${@:-end}" "${started[GATEWAY]}"
    kill -CONT -- "-${started[ABSENT]}"
}

# Waits until the owner that stood still tells the same number as another one, and says after how many seconds it did.
until_equal() {
    local began
    began=$(now)
    until [[ $(metric "$ABSENT" "$1") == "$(metric 0 "$1")" ]]; do
        sleep 0.2
        awk -v a="$began" -v b="$(now)" -v most="$PATIENCE" 'BEGIN { exit b - a > most }' ||
            fail "not within $PATIENCE s: $(metric "$ABSENT" "$1") of $(metric 0 "$1")"
    done
    awk -v a="$began" -v b="$(now)" 'BEGIN { printf "%.1f", b - a }'
}

build
start_nodes --settle-step 24h
sleep 5
idle "without rounds"
end "${started[@]}"
rm -rf "$WORK"/state-*
start_nodes
sleep 30
idle "with rounds"

perl -e 'printf "SET hinted-%d %s\r\n", $_, "v" x $ARGV[1] for 1 .. $ARGV[0]' "$KEYS" "$BYTES" >"$WORK/commands"
without true <"$WORK/commands"
bytes=$(wire)
seconds=$(until_equal shoal_store_entries)
echo "with hints: all $(metric "$ABSENT" shoal_store_entries) after $seconds s, $(($(wire) - bytes)) bytes on loopback"
end "${started[GATEWAY]}"

perl -e 'printf "SET key-%d %s\r\n", $_, "v" x $ARGV[1] for 1 .. $ARGV[0]' "$KEYS" "$BYTES" >"$WORK/commands"
without <"$WORK/commands"
echo "the owner that stood still holds $(metric "$ABSENT" shoal_store_entries) of $(metric 0 shoal_store_entries) keys"
bytes=$(wire)
seconds=$(until_equal shoal_store_entries)
echo "all $(metric "$ABSENT" shoal_store_entries) after $seconds s; rounds sent $(sum shoal_rounds_repaired_entries_total) entries," \
    "$(sum shoal_rounds_bytes_total) bytes with lists by their own count, $(($(wire) - bytes)) on loopback"

perl -e 'print map { "CL QUORUM DEL key-" . 10 * $_ . "\r\n" } 1 .. $ARGV[0] / 10' "$KEYS" >"$WORK/commands"
without <"$WORK/commands"
echo "the owner that missed the deletions holds $(metric "$ABSENT" shoal_store_entries) keys, the others $(metric 0 shoal_store_entries)"
seconds=$(until_equal shoal_store_entries)
echo "as many after $seconds s"
sleep 45
back=$(perl -e 'print map { "CL ONE GET key-" . 10 * $_ . "\r\n" } 1 .. $ARGV[0] / 10' "$KEYS" |
    redis-cli -p "$(port "$ABSENT" 0)" | grep -c v || true)
echo "deleted keys that are back: $back; markers left: $(sum shoal_store_markers)"
((back == 0)) || fail "deleted keys are back"
