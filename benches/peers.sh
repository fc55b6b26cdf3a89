#!/usr/bin/env bash
# What a request costs, beside Valkey or Redis. The two take short turns under the generator in benches/traffic, with 50 connections,
# 100,000 keys and values of 100 bytes. It checks every reply, and counts the processor time of all processes of a side, which other
# load disturbs least. Prints medians and ranges in Markdown. A cache's usual traffic comes first: 5 % of the requests are SET, in the
# same pipelines as the GETs, and 5 % of those miss.
#
#   peers.sh [three_nodes | six_nodes | mixed_quorum | paced | one_node | two_threads | http | at_quorum | at_one | memory |
#       asynchronous | streams | idle]...
#
# PEER names another server than redis-server, such as valkey-server. ONLY is a regular expression for the rows to measure.
# Each side has TURNS turns; LONGER multiplies their length. Nodes share the processors, so each has one thread, or THREADS.
# `paced` measures latency at RATES; PIN=1 gives its generator one processor and all servers another.
# `idle` compares the latency of single requests with that of another build, which BEFORE names. It runs only if it is named.
#
# Needs Linux, cargo, curl, redis-server and redis-tools; all stays on loopback. TRAFFIC may name the built generator, and BARE the built
# benches/bare.rs.
# shellcheck disable=SC2016 # The arguments of `median` are awk's.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly ZONES=(default) MEMORY=1GiB
readonly FIRST=${FIRST:-28400} REDIS=${REDIS:-22300}
readonly TURNS=${TURNS:-9} LONGER=${LONGER:-1} THREADS=${THREADS:-1} ONLY=${ONLY:-.}
# Requests per second, and how many are sent at once.
readonly RATES=${RATES:-10000/1 25000/1 50000/16 100000/16 100000/4 200000/16}
source benches/lib/cluster.sh
source benches/lib/redis.sh
source benches/lib/turns.sh

# The generator puts 12 digits in the place of ANY, so keys have 16 bytes.
readonly KEYS=${KEYS:-100000} ANY=__rand_int__
readonly LIMITER="local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], 600000) end return n"

# A value of so many bytes.
value() {
    head -c "$1" /dev/zero | tr '\0' v
}

commas() {
    local IFS=,
    echo "$*"
}

# Two sides, Shoal first: the ports that are asked, and the processes that count.
ports=() pids=()

# Takes a number of nodes and their further arguments. The peer's processes are those that start after them.
shoal() {
    NODES=$1
    start_nodes --threads "$THREADS" --replicas $((NODES < 3 ? NODES : 3)) "${@:2}"
}

# Takes how many of Shoal's nodes are asked, and the peer's ports.
sides() {
    ports=("$(seq -s, "$(port 0 0)" 10 "$(port $(($1 - 1)) 0)")" "$(commas "${@:2}")")
    pids=("$(commas "${started[@]:0:NODES}")" "$(commas "${started[@]:NODES}")")
}

# Takes a title and the names of the columns.
table() {
    printf '\n%s\n\n| |' "$1"
    printf ' %s |' "${@:2}"
    printf '\n|%s\n' "$(printf -- '---|%.0s' "$@")"
}

# Takes a title.
costs() {
    table "$1" "Shoal us" "Peer us" Ratio Shoal/s Peer/s
}

# Takes a side and options of the generator. Prints the 14 fields that benches/traffic/src/main.rs explains.
traffic() {
    "${generator[@]}" "$TRAFFIC" --ports "${ports[$1]}" --pids "${pids[$1]}" --keys "$KEYS" "${@:2}"
}

# Writes every key on both sides. Takes options of the generator.
fill() {
    local side
    for side in 0 1; do traffic "$side" --fill --pipeline 16 "$@" >/dev/null; done
}

# Takes the milliseconds of a turn and options of the generator. Leaves a line for each turn: Shoal's fields, then from $15 the peer's.
take_turns() {
    local side turn result=()
    for side in 0 1; do traffic "$side" --milliseconds 100 "${@:2}" >/dev/null; done
    for ((turn = 0; turn < TURNS; turn++)); do
        for side in $((turn % 2)) $((1 - turn % 2)); do
            result[side]=$(traffic "$side" --milliseconds $(($1 * LONGER)) "${@:2}")
        done
        echo "${result[*]}"
    done >"$WORK/turns"
}

# Takes a name, the length of pipelines and options of the generator. Prints a row.
compare() {
    local name=$1
    (($2 == 1)) || name+=", pipelines of $2"
    [[ $name =~ $ONLY ]] || return 0
    take_turns 150 --pipeline "${@:2}"
    echo "| $name |$(median %.2f '$1')$(median %.2f '$15')$(median %.2f '$1 / $15')$(median %d '$2')$(median %d '$16')"
}

# Takes a name and options of the generator.
single_and_pipelined() {
    compare "$1" 1 "${@:2}"
    compare "$1" 16 "${@:2}"
}

mixed() {
    single_and_pipelined "5 % misses, 5 % SET" --misses 5 --writes 5
    single_and_pipelined "GET, 5 % misses" --misses 5 --writes 0
}

# Takes options of the generator.
hits_and_sets() {
    single_and_pipelined "GET that hits" --misses 0 --writes 0 "$@"
    single_and_pipelined SET --writes 100 "$@"
}

# Takes a name and a command. Its keys are made first, or the slower side would create them while the faster one updates them.
edit() {
    [[ $1 =~ $ONLY || "$1, pipelines of 16" =~ $ONLY ]] || return 0
    fill -- "${@:2}"
    single_and_pipelined "$1" --writes 100 -- "${@:2}"
}

all_commands() {
    local port script
    fill
    mixed
    hits_and_sets
    single_and_pipelined "GET that misses" --misses 100 --writes 0
    edit INCR INCR "sum:$ANY"
    edit "INCR of one key" INCR sum
    edit HSET HSET "map:$ANY" field "$(value 88)$ANY"
    edit "ZADD to one key" ZADD sorted "$ANY" "name$ANY"
    for port in "${ports[@]}"; do script=$(redis-cli -p "$port" SCRIPT LOAD "$LIMITER"); done
    edit "EVALSHA of a rate limiter" EVALSHA "$script" 1 "lim:$ANY"
}

# A single server has a processor to itself; a cluster and its generator share all.
pin() {
    if (($(nproc) > 1)); then server=(taskset -c 0) generator=(taskset -c 1); fi
}

# Takes a name, the length of pipelines, the bytes of a value and a number of keys.
large_values() {
    local options=(--value-size "$3" --keys "$4")
    fill "${options[@]}" --pipeline 1
    compare "GET of $1" "$2" "${options[@]}" --misses 0 --writes 0
    compare "SET of $1" "$2" "${options[@]}" --writes 100
}

# Takes a name and options of the generator. Prints a row whose times are the p99 of hits.
tail_latency() {
    [[ $1 =~ $ONLY ]] || return 0
    take_turns 300 --latency "${@:2}"
    echo "| $1 |$(median %d '$6')$(median %d '$20')$(median %.2f '$6 / $20')$(median %d '$2')$(median %d '$16')"
}

one_node() {
    pin
    shoal 1
    redis "$REDIS"
    sides 1 "$REDIS"
    costs "One node beside one server, on one processor"
    all_commands
    compare "GET that hits, 500 connections" 1 --connections 500 --misses 0 --writes 0
    tail_latency "GET that hits, 500 connections: p99" --connections 500 --misses 0 --writes 0
    large_values "1 KiB" 16 1024 20000
    large_values "10 KiB" 1 10240 5000
    large_values "100 KiB" 1 102400 1000
    large_values "1 MiB" 1 1048576 100
}

# Two clusters of one node each.
two_threads() {
    local i
    NODES=1
    for i in 0 1; do SEEDS=127.0.0.1:$(port "$i" 3) start_node "$i" --replicas 1 --threads $((2 - i)); done
    for i in 0 1; do ready "$i"; done
    sides 1 "$(port 1 0)"
    costs "One node with two threads beside one with a single thread"
    fill
    compare "GET that hits" 64 --misses 0 --writes 0
    compare SET 64 --writes 100
}

http() {
    if [[ -z ${BARE:-} ]]; then BARE=$(benchmark bare); fi
    pin
    shoal 1
    "${server[@]}" "$BARE" --http "127.0.0.1:$((REDIS + 2))" &
    started+=($!)
    curl -sf --retry 10 --retry-all-errors -o "$WORK/ready" "http://127.0.0.1:$((REDIS + 2))/cache/key"
    sides 1 $((REDIS + 2))
    traffic 0 --fill --pipeline 16 >/dev/null
    ports[0]=$(port 0 1)
    costs "One node beside an axum server that always gives the same answer, on one processor"
    compare "HTTP GET" 1 --http
}

three_nodes() {
    shoal 3
    replicated 2
    sides 1 "$REDIS"
    costs "Three nodes at ONE beside a primary with two replicas, through one address"
    all_commands
}

asynchronous() {
    shoal 3
    "$SHOAL" level set --database 0 --async --node "127.0.0.1:$(port 0 2)" >/dev/null
    replicated 2
    sides 1 "$REDIS"
    costs "Three nodes with edits and misses at ONE beside a primary with two replicas, through one address"
    all_commands
}

six_nodes() {
    shoal 6
    replicated 2
    sides 1 "$REDIS"
    costs "Six nodes at ONE beside a primary with two replicas, through one address: it owns half of the keys"
    fill
    mixed
    compare "MGET of 100 keys, 10 % misses" 1 --mget 100 --misses 10 --writes 0
    hits_and_sets
}

mixed_quorum() {
    shoal 3 --read-consistency QUORUM --write-consistency QUORUM
    redis "$REDIS"
    sides 3 "$REDIS"
    costs "Three nodes at QUORUM, through all of them, beside one server"
    fill
    single_and_pipelined "5 % misses, 5 % SET" --misses 5 --writes 5
    single_and_pipelined "GET that hits, 5 % SET" --misses 0 --writes 5
}

at_quorum() {
    shoal 3 --read-consistency QUORUM --write-consistency QUORUM
    replicated 2
    sides 1 "$REDIS"
    costs "Three nodes at QUORUM beside a primary with two replicas, through one address"
    fill
    hits_and_sets
}

at_one() {
    shoal 3
    # shellcheck disable=SC2119
    redis_cluster
    sides 3 $((REDIS + 1)) $((REDIS + 2)) $((REDIS + 3))
    costs "Three nodes at ONE beside a cluster of three primaries and three replicas, through a cluster client"
    fill --share own
    single_and_pipelined "5 % misses, 5 % SET" --share own
    hits_and_sets --share own
}

# Replies keep their order, so a hit also waits for the misses before it in its pipeline.
paced() {
    local load name side field names=(Shoal Peer)
    if [[ -n ${PIN:-} ]]; then pin; fi
    shoal 3
    replicated 2
    sides 3 "$REDIS"
    table "Three nodes at ONE beside a primary with two replicas: 5 % misses, 5 % SET; microseconds from when a request is due" \
        "Hits p50" p99 p99.9 "Misses p99" "SET p99" "Sent late p99" "Servers, % of a core" Generator Requests/s
    fill
    for load in $RATES; do
        name="${load%/*}/s, ${load#*/} at once"
        [[ $name =~ $ONLY ]] || continue
        take_turns 1000 --rate "${load%/*}" --pipeline "${load#*/}"
        for side in 0 1; do
            printf '| %s |' "$name: ${names[side]}"
            for field in 5 6 7 9 12 14 3 4 2; do median %d "\$$((14 * side + field))"; done
            echo
        done
    done
}

# Takes a name, the field of its p50, and options of the generator. Prints a row.
one_request() {
    [[ $1 =~ $ONLY ]] || return 0
    local now=$2 before=$(($2 + 14))
    take_turns 300 --connections 1 --rate 1000 --from-send --misses 0 --writes 0 --share own "${@:3}"
    echo "| $1 |$(median %d "\$$now")$(median %d "\$$before")$(median %.2f "\$$now / \$$before")$(
        median %d "\$$((now + 1))")$(median %d "\$$((before + 1))")"
}

# Two clusters of four nodes, so that a node lacks some keys.
idle() {
    local i seeds builds=("$SHOAL" "${BEFORE:?names the build to compare with}")
    NODES=4
    for ((i = 0; i < 2 * NODES; i++)); do
        seeds=$(seq -s, -f 127.0.0.1:%.0f "$(port $((i - i % NODES)) 3)" 10 "$(port $((i - i % NODES + NODES - 1)) 3)")
        SHOAL=${builds[i / NODES]} SEEDS=$seeds start_node "$i" --threads "$THREADS"
    done
    for ((i = 0; i < 2 * NODES; i++)); do ready "$i"; done
    sides 1 "$(port "$NODES" 0)"
    table "One request each millisecond on four idle nodes, beside $BEFORE: microseconds" p50 "p50 before" Ratio p99 "p99 before"
    fill --level ALL
    one_request hit 5
    one_request miss 8 --misses 100
    one_request "key of another node" 5 --share foreign
    one_request "QUORUM read" 5 --level QUORUM
    one_request "QUORUM write" 11 --level QUORUM --writes 100
}

# Takes a port, its process, a number of entries, the bytes of a value and options of SET. Prints the overhead per entry.
overhead() {
    local before
    before=$(resident "$2")
    awk -v entries="$3" -v rest="$(value "$4") $5" 'BEGIN { for (i = 0; i < entries; i++) printf "SET key:%012d %s\r\n", i, rest }' |
        redis-cli -p "$1" --pipe >"$WORK/filled" || fail "$(tail -n 3 "$WORK/filled")"
    # Tables that grow do so a while longer.
    sleep 2
    echo $((($(resident "$2") - before) / $3 - 16 - $4))
}

memory() {
    local shape entries bytes expiry
    printf '\n| Resident bytes per entry beyond key and value | Shoal | Peer |\n|---|---|---|\n'
    for shape in '2000000 16' '2000000 100' '2000000 100 EX 10000' '500000 1024'; do
        read -r entries bytes expiry <<<"$shape"
        shoal 1
        redis "$REDIS"
        echo "| $shape | $(overhead "$(port 0 0)" "${started[0]}" "$entries" "$bytes" "$expiry")" \
            "| $(overhead "$REDIS" "${started[1]}" "$entries" "$bytes" "$expiry") |"
        stop_all
    done
}

# The peers have nothing like it.
streams() {
    if [[ -z ${STREAMS:-} ]]; then STREAMS=$(benchmark streams); fi
    pin
    shoal 1
    local turn before reads reads_each=$((5000000 * LONGER))
    for ((turn = 0; turn < TURNS; turn++)); do
        before=$(ticks "${started[0]}")
        reads=$("${generator[@]}" "$STREAMS" --node "127.0.0.1:$(port 0 2)" --requests "$reads_each")
        echo "$((($(ticks "${started[0]}") - before) * 10000000 / reads_each)) $reads"
    done >"$WORK/turns"
    printf '\n%s\n\n| us | reads/s | p99 of a batch, ms |\n|---|---|---|\n' \
        "One node on one processor, read through 8 streams of gRPC, 64 keys to a message"
    echo "|$(median %.2f '$1 / 1000')$(median %d '$2')$(median %.2f '$4')"
}

stop_all() {
    end "${started[@]}"
    started=()
    rm -rf "$WORK"/state-* "$WORK"/*.rdb "$WORK"/nodes-*.conf
}

build
if [[ -z ${TRAFFIC:-} ]]; then
    cargo build --locked --profile dist -p shoal-traffic
    TRAFFIC=target/dist/shoal-traffic
fi
parts=("$@")
[[ $# -gt 0 ]] || parts=(three_nodes asynchronous six_nodes mixed_quorum paced one_node two_threads http at_quorum at_one memory streams)
for part in "${parts[@]}"; do
    server=() generator=()
    "$part"
    stop_all
done
