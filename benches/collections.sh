#!/usr/bin/env bash
# What collections cost on NODES nodes (default 3) beside one Valkey or Redis: resident memory of hashes on the first node, then
# processor time of commands from 50 connections, by turns. Prints medians in Markdown. PEER names the other server; TURNS may be
# set. Needs cargo, curl, redis-cli and redis-benchmark; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=${NODES:-3} ZONES=(default) MEMORY=1GiB
readonly FIRST=${FIRST:-27900} REDIS=27990 TURNS=${TURNS:-5}
# redis-benchmark puts 12 digits in the place of ANY. Fields and values have 16 bytes.
readonly ANY=__rand_int__ FIELD=name000000000005 VALUE=sixteen-bytes-ab
# Name, requests, options and command.
readonly LOADS=(
    "HSET, 10 fields|20000|HSET small$ANY $FIELD data$ANY"
    "HSET, 100,000 fields|20000|HSET large000000000000 name$ANY data$ANY"
    "HGET, 10 fields|40000|HGET small$ANY $FIELD"
    "HGET, 100,000 fields|40000|HGET large000000000000 name$ANY"
    "HGET, 10 fields, pipelines of 16|300000|-P 16 HGET small$ANY $FIELD"
    "HGETALL, 10 fields|40000|HGETALL small$ANY"
    "SADD, one set|20000|SADD set name$ANY"
    "ZADD, one sorted set|20000|ZADD sorted $ANY name$ANY"
    "LPUSH, one list|20000|LPUSH list $VALUE"
    "RPOP, one list|20000|RPOP list"
)
source benches/lib/cluster.sh
source benches/lib/redis.sh
source benches/lib/turns.sh

# Takes a port, its process, a name, and numbers of hashes and of fields in each. Prints the growth of the process per field.
fill() {
    local before
    before=$(resident "$2")
    awk -v name="$3" -v hashes="$4" -v fields="$5" -v value="$VALUE" 'BEGIN {
        for (hash = 0; hash < hashes; hash++) for (field = 0; field < fields; field++) {
            if (field % 10 == 0) printf "HSET %s%012d", name, hash
            printf " name%012d %s%s", field, value, field % 10 == 9 ? "\r\n" : ""
        }
    }' | redis-cli -p "$1" --pipe >"$WORK/filled" || fail "$(tail -n 3 "$WORK/filled")"
    echo $((($(resident "$2") - before) / ($4 * $5)))
}

build
start_nodes --replicas $((NODES < 3 ? NODES : 3))
redis "$REDIS"
echo "| Bytes per field | Shoal | Peer |"
echo "|---|---|---|"
# The first hashes also fill the bounded memory of receipts.
for shape in 'first 150000 10' 'small 100000 10' 'large 10 100000'; do
    # shellcheck disable=SC2086
    echo "| $shape | $(fill "$(port 0 0)" "${started[0]}" $shape) | $(fill "$REDIS" "${started[NODES]}" $shape) |"
done

echo
echo "| | Shoal us | Peer us | Ratio | Shoal/s |"
echo "|---|---|---|---|---|"
for load in "${LOADS[@]}"; do
    IFS='|' read -r name requests command <<<"$load"
    for ((turn = 0; turn < TURNS; turn++)); do
        ours=$(measure "$(port 0 0)" "$requests" "-r 100000 $command" "${started[@]:0:NODES}")
        echo "$ours $(measure "$REDIS" "$requests" "-r 100000 $command" "${started[NODES]}")"
    done >"$WORK/turns"
    # shellcheck disable=SC2016 # Fields of awk.
    echo "| $name |$(median %.1f '$1')$(median %.1f '$5')$(median %.1f '$1 / $5')$(median %d '$2')"
done
