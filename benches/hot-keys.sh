#!/usr/bin/env bash
# One key gets 90 % of the reads, on NODES nodes of this machine. Prints the busiest node's share of the processor time with
# copies off and on, how stale the key gets, and what a near cache asks of the nodes. DURATION, RATE, READ_RATIO and NEAR_READS
# may be set. Needs curl, redis-cli and python3, and cargo unless SHOAL names the command; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=${NODES:-10} ZONES=(default) MEMORY=64MiB FIRST=${FIRST:-28600}
readonly DURATION=${DURATION:-5} RATE=${RATE:-10000} READ_RATIO=${READ_RATIO:-1} NEAR_READS=${NEAR_READS:-1000000}
source benches/lib/cluster.sh

threshold() {
    for ((i = 0; i < NODES; i++)); do redis-cli -p "$(port "$i" 0)" CONFIG SET hot_key_rate "$1" >"$WORK/set"; done
}

ticks() {
    for pid in "${started[@]}"; do awk '{ print $14 + $15 }' "/proc/$pid/stat"; done
}

requests() {
    for ((i = 0; i < NODES; i++)); do curl -sf "http://127.0.0.1:$(port "$i" 1)/metrics"; done |
        awk '/^shoal_requests_total/ { sum += $2 } END { print sum }'
}

# One row: its name, the seconds of warm-up, and arguments of `shoal bench`.
row() {
    "$SHOAL" bench --keys 1000 --distribution zipf:3.7 --read-ratio "$READ_RATIO" --rate "$RATE" --concurrency 60 \
        --warmup "$2s" --duration "${DURATION}s" "${@:3}" >"$WORK/run" &
    sleep "$2"
    ticks >"$WORK/before"
    wait $!
    ticks | paste "$WORK/before" - | awk -v name="$1" -v hz="$(getconf CLK_TCK)" -v gets="$(grep -oP '\d+(?= gets)' "$WORK/run")" '
        { used = $2 - $1; sum += used; if (used > most) most = used }
        END { printf "| %s | %.0f %% | %.1f | %.1f | %d |\n", name, 100 * most / sum, 1e6 * most / hz / gets, 1e6 * sum / hz / gets, gets }'
}

# 50 clients read the key at all nodes while it is written ten times a second.
staleness() {
    python3 - "$(addresses 0)" "$DURATION" <<'PYTHON'
import asyncio, sys, time

nodes, acknowledged, ages = [node.split(":") for node in sys.argv[1].split(",")], [], [0]

async def read(node):
    replies, requests = await asyncio.open_connection(*node)
    while True:
        began = time.monotonic()
        requests.write(b"GET bench:0\r\n")
        await replies.readline()
        successor = int(await replies.readline()) + 1
        if successor < len(acknowledged):
            ages.append(began - acknowledged[successor])
        await asyncio.sleep(0.02)

async def main():
    replies, requests = await asyncio.open_connection(*nodes[0])
    for number in range(10 * int(sys.argv[2])):
        requests.write(b"SET bench:0 %d\r\n" % number)
        assert await replies.readline() == b"+OK\r\n"
        acknowledged.append(time.monotonic())
        await asyncio.sleep(0.1 if number else 1)
        if number == 0:
            readers = [asyncio.create_task(read(nodes[i % len(nodes)])) for i in range(50)]
    assert not any(reader.done() for reader in readers)
    print(f"a value was read at most {1000 * max(ages):.0f} ms after it was replaced")

asyncio.run(main())
PYTHON
}

build
start_nodes --hot-key-rate 0
resp=(--node "$(addresses 0)") grpc=(--door grpc --node "$(addresses 2)")
"$SHOAL" bench "${resp[@]}" --keys 1000 --preload --requests 1 >"$WORK/run"
before=$(requests)
"$SHOAL" bench "${grpc[@]}" --client-cache near --keys 10 --read-ratio 1 --requests "$NEAR_READS" >"$WORK/run"
echo "$NEAR_READS reads of ten keys through a near cache made $(($(requests) - before)) requests"
echo "| $NODES nodes | busiest node | its us per read | all nodes, us per read | reads |"
echo "|---|---|---|---|---|"
row "RESP, off" 1 "${resp[@]}"
row "Rust, off" 1 "${grpc[@]}"
threshold $((RATE / 10))
row "RESP" 6 "${resp[@]}"
row "Rust, only spreading" 3 "${grpc[@]}"
row "Rust" 3 "${grpc[@]}" --client-cache hot
# Once clients keep the first key, most of what nodes still serve is the second.
threshold $((RATE / 100))
row "Rust, a tenth of the threshold" 8 "${grpc[@]}" --client-cache hot
"$SHOAL" hotkeys --node "127.0.0.1:$(port 0 2)" | sed -n 1,2p
staleness
