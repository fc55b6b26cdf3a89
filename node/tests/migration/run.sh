#!/usr/bin/env bash
# Moves KEYS keys of every type from a server under writes to three nodes, and back through an export. The server itself then
# compares every key, value and expiry. Only loopback is used.
#
#   [SHOAL=path] [PEER=valkey-server] run.sh [KEYS]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

readonly HERE=node/tests/migration KEYS=${1:-1000000} PEER=${PEER:-redis-server}
readonly NODES=3 ZONES=(default) MEMORY=1GiB FIRST=${FIRST:-26600}
readonly SOURCE=$((FIRST + 90)) COPY=$((FIRST + 91))
source benches/lib/cluster.sh

# DEBUG DIGEST covers keys and values, but not when they expire.
readonly EXPIRIES="
local sum = 0
for database = 0, 2 do
    redis.call('SELECT', database)
    for _, key in ipairs(redis.call('KEYS', '*')) do
        local facts = {database, key, redis.call('PEXPIRETIME', key)}
        if ARGV[1] ~= 'portable' and redis.call('TYPE', key).ok == 'hash' then
            local fields = redis.call('HKEYS', key)
            table.sort(fields)
            facts[4] = table.concat(redis.call('HPEXPIRETIME', key, 'FIELDS', #fields, unpack(fields)), ' ')
        end
        sum = (sum + tonumber(redis.sha1hex(table.concat(facts, ' ')):sub(1, 12), 16)) % 2 ^ 48
    end
end
return sum"

peer() {
    "$PEER" --bind 127.0.0.1 --port "$1" --dir "$WORK" --dbfilename "$1.rdb" --save '' --repl-diskless-sync-delay 0 \
        --enable-debug-command local --busy-reply-threshold 600000 >"$WORK/$1.log" &
    started+=($!)
    until [[ $(redis-cli -p "$1" PING 2>&1) == PONG ]]; do
        kill -0 $! || fail "$(tail "$WORK/$1.log")"
        sleep 0.1
    done
}

digest() {
    redis-cli -e -p "$1" DEBUG DIGEST && redis-cli -e -p "$1" EVAL "$EXPIRIES" 0 "$format"
}

# A line for each key, to find those that differ.
listing() {
    for database in 0 1 2; do
        local cli=(redis-cli -p "$1" -n "$database") keys=$WORK/keys-$1
        "${cli[@]}" KEYS '*' | sort >"$keys"
        sed 's/.*/PEXPIRETIME &\nDEBUG DIGEST-VALUE &/' "$keys" | "${cli[@]}" | paste "$keys" - - | sed "s/^/$database /"
    done
}

case $("$PEER" --version) in
    *v=7.[02].* | Valkey*v=8.*) format=portable ;;
    Valkey*) format=valkey ;;
    *) format=redis ;;
esac
build
start_nodes
peer "$SOURCE"
redis-cli -e -p "$SOURCE" --eval "$HERE/fill.lua" , "$KEYS" >/dev/null
redis-cli -e -p "$SOURCE" -r -1 -i "${PAUSE:-0.01}" EVAL "$(<"$HERE/churn.lua")" 0 "$KEYS" >/dev/null &
writer=$! SECONDS=0
"$SHOAL" import "redis://127.0.0.1:$SOURCE" --node "$(addresses 2)" --json 2>"$WORK/import.log" &
import=$!
started+=("$writer" "$import")
until grep -qs following "$WORK/import.log"; do
    kill -0 "$import" || fail "$(<"$WORK/import.log")"
    sleep 0.1
done
echo "the snapshot took $SECONDS s"
sleep 2
redis-cli -p "$SOURCE" CLIENT KILL TYPE replica >/dev/null
sleep 2
kill "$writer" || fail "the writer has ended early"
wait "$writer" 2>/dev/null || true
[[ $(printf 'SET last 1\nWAIT 1 100000\n' | redis-cli -p "$SOURCE") == $'OK\n1' ]] || fail "WAIT: $(<"$WORK/import.log")"
echo "WAIT returned after $SECONDS s and $(redis-cli -p "$SOURCE" GET turns) transactions"
kill -TERM "$import"
wait "$import" || fail "$(<"$WORK/import.log")"

digest "$SOURCE" >"$WORK/before" &
before=$!
"$SHOAL" export "$WORK/$COPY.rdb" --format "$format" --node "$(addresses 2)"
peer "$COPY"
digest "$COPY" >"$WORK/after"
wait "$before"
diff "$WORK/before" "$WORK/after" || fail "keys differ: $(diff <(listing "$SOURCE") <(listing "$COPY") | head -n 40)"
echo "every key, value and expiry is equal: $(xargs <"$WORK/after")"
