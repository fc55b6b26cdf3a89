#!/usr/bin/env bash
# Has a server write the sample that node/tests/it/cli/rdb.rs reads. Each server refuses the commands that it lacks.
#
#   samples.sh valkey-server valkey-9.1.rdb
set -euo pipefail
work=$(mktemp -d)
"$1" --port 0 --unixsocket "$work/socket" --dir "$work" --save '' --maxmemory-policy allkeys-lfu >/dev/null &
trap 'kill $!; wait; rm -r "$work"' EXIT
until [[ -S $work/socket ]]; do sleep 0.1; done
x() { printf "%$1s" | tr ' ' x; }
redis-cli -s "$work/socket" >/dev/null <<END
MSET int8 -7 int16 -300 int32 70000 compressed $(x 300)
PEXPIREAT int8 4000000000123
RPUSH list 0 12 -1 127 -4096 4096 -70000 9000000 -5000000000 a $(x 70) $(x 300) b $(x 5000) $(x 16378) $(x 20000)
SADD set16 -2 1
SADD set32 -70000 1
SADD set64 -5000000000 1
SADD set a 1
SADD large-set a $(x 70)
ZADD zset -inf a 0.1 b 2 3
ZADD large-zset 0.1 a inf $(x 70)
HSET hash a 1 2 ""
HSET large-hash a $(x 70)
HSET expiring a 1 b 2 c 3
HSET large-expiring a 1 b 2 c $(x 70)
HPEXPIREAT expiring 4000000000001 FIELDS 1 a
HPEXPIREAT large-expiring 4000000000001 FIELDS 1 a
HPEXPIREAT large-expiring 4100000000000 FIELDS 1 b
XADD stream 1-1 a b
XADD stream 2-1 a b
XADD stream IDMP producer first * a b
XGROUP CREATE stream group 0
XREADGROUP GROUP group consumer STREAMS stream >
XNACK stream group FAIL IDS 1 1-1
VADD module VALUES 2 1 0 a
ARSET array 3 1 0.5 a $(x 70)
ARINSERT array b
FUNCTION LOAD "#!lua name=library\nredis.register_function('f', function() end)"
SELECT 3
SET far away
SAVE
END
cp "$work/dump.rdb" "$2"
