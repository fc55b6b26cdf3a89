#!/usr/bin/env bash
# What a command costs, beside Valkey or Redis: the two take turns under redis-benchmark with 50 connections and 100,000 keys.
# It counts the processor time of all processes of a side, which other load disturbs least. Prints medians in Markdown.
#
#   peers.sh [one_node | three_nodes | at_quorum | at_one | six_nodes | memory | streams]...
#
# PEER names another server than redis-server, such as valkey-server. ONLY is a regular expression for the rows to measure.
# Each side has TURNS turns of 0.7 s, or LONGER times that. Nodes share the processors, so each has one thread, or THREADS.
#
# Needs cargo, curl, redis-server and redis-tools; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly ZONES=(default) MEMORY=1GiB
readonly FIRST=${FIRST:-28400} REDIS=${REDIS:-22300}
readonly TURNS=${TURNS:-5} LONGER=${LONGER:-1} THREADS=${THREADS:-1} ONLY=${ONLY:-.}
source benches/lib/cluster.sh
source benches/lib/redis.sh
source benches/lib/turns.sh

# redis-benchmark puts 12 digits in the place of ANY, so keys have 16 bytes.
readonly KEYS=${KEYS:-100000} ANY=__rand_int__
readonly LIMITER="local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], 600000) end return n"

# A value of so many bytes.
value() {
    head -c "$1" /dev/zero | tr '\0' v
}

# Two sides, Shoal first: the port that is asked, the processes that count, and options of redis-benchmark.
ports=() pids=() options=()

# Takes a number of nodes and their further arguments. The peer's processes are those that start after them.
shoal() {
    NODES=$1
    start_nodes --threads "$THREADS" --replicas $((NODES < 3 ? NODES : 3)) "${@:2}"
}

# Takes the peer's port and a title.
begin() {
    ports=("$(port 0 0)" "$1") pids=("${started[*]:0:NODES}" "${started[*]:NODES}")
    printf '\n%s\n\n| | Shoal us | Peer us | Ratio | Shoal/s | Peer/s |\n|---|---|---|---|---|---|\n' "$2"
}

# A primary with two replicas: as many copies as Shoal keeps.
replicated() {
    local i
    redis "$REDIS" --repl-diskless-sync-delay 0
    for i in 1 2; do redis $((REDIS + i)) --replicaof 127.0.0.1 "$REDIS" --dbfilename "$i.rdb"; done
    until [[ $(redis-cli -p "$REDIS" INFO replication | grep -c state=online) == 2 ]]; do sleep 0.2; done
}

# Takes a number of keys and a command. Twelve random writes per key miss six keys in a million.
fill() {
    local side
    for side in 0 1; do count "${ports[side]}" $((12 * $1)) "-P 16 ${options[side]} $2" >/dev/null; done
}

# Takes a name, the length of pipelines and a command. Prints a row.
compare() {
    local name=$1 side turn rate load=() requests=() result=()
    (($2 == 1)) || name+=", pipelines of $2"
    [[ $name =~ $ONLY ]] || return 0
    for side in 0 1; do
        load[side]="-P $2 ${options[side]} $3"
        read -r rate _ < <(count "${ports[side]}" $((2500 * $2 + 2500)) "${load[side]}") || fail "$name failed"
        requests[side]=$((${rate%.*} * 7 * LONGER / 10))
    done
    for ((turn = 0; turn < TURNS; turn++)); do
        for side in $((turn % 2)) $((1 - turn % 2)); do
            # shellcheck disable=SC2086
            result[side]=$(measure "${ports[side]}" "${requests[side]}" "${load[side]}" ${pids[side]})
        done
        echo "${result[*]}"
    done >"$WORK/turns"
    # shellcheck disable=SC2016
    echo "| $name |$(median %.2f '$1')$(median %.2f '$5')$(median %.2f '$1 / $5')$(median %d '$2')$(median %d '$6')"
}

# Takes a name and a command.
single_and_pipelined() {
    compare "$1" 1 "$2"
    compare "$1" 16 "$2"
}

strings() {
    fill "$KEYS" "SET key:$ANY $(value 100)"
    single_and_pipelined "GET that hits" "GET key:$ANY"
    single_and_pipelined SET "SET key:$ANY $(value 100)"
}

all_commands() {
    local port script
    strings
    single_and_pipelined "GET that misses" "GET not:$ANY"
    single_and_pipelined INCR "INCR sum:$ANY"
    single_and_pipelined "INCR of one key" "INCR sum"
    single_and_pipelined HSET "HSET map:$ANY field $(value 88)$ANY"
    single_and_pipelined "ZADD to one key" "ZADD sorted $ANY name$ANY"
    for port in "${ports[@]}"; do script=$(redis-cli -p "$port" SCRIPT LOAD "$LIMITER"); done
    single_and_pipelined "EVALSHA of a rate limiter" "EVALSHA $script 1 lim:$ANY"
}

# A single server has a processor to itself; a cluster and its generator share all.
pin() {
    if (($(nproc) > 1)); then server=(taskset -c 0) generator=(taskset -c 1); fi
}

one_node() {
    pin
    shoal 1
    redis "$REDIS"
    begin "$REDIS" "One node beside one server, on one processor"
    all_commands
    options=('-r 1000' '-r 1000')
    fill 1000 "SET big:$ANY $(value 102400)"
    compare "GET of 100 KiB" 1 "GET big:$ANY"
    compare "SET of 100 KiB" 1 "SET big:$ANY $(value 102400)"
}

three_nodes() {
    shoal 3
    replicated
    begin "$REDIS" "Three nodes at ONE beside a primary with two replicas, through one address"
    all_commands
}

at_quorum() {
    shoal 3 --read-consistency QUORUM --write-consistency QUORUM
    replicated
    begin "$REDIS" "Three nodes at QUORUM beside a primary with two replicas, through one address"
    strings
}

six_nodes() {
    shoal 6
    replicated
    begin "$REDIS" "Six nodes at ONE beside a primary with two replicas, through one address: it owns half of the keys"
    strings
}

# In a cluster redis-benchmark has a key for each slot, and times its runs in steps of 0.25 s: rates are coarse.
at_one() {
    shoal 3
    # shellcheck disable=SC2119
    redis_cluster
    options=(--cluster --cluster)
    begin $((REDIS + 1)) "Three nodes at ONE beside a cluster of three primaries and three replicas, through a cluster client"
    fill 16384 "SET key:{tag} $(value 100)"
    single_and_pipelined "GET that hits" "GET key:{tag}"
    single_and_pipelined SET "SET key:{tag} $(value 100)"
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
    # shellcheck disable=SC2016
    echo "|$(median %.2f '$1 / 1000')$(median %d '$2')$(median %.2f '$4')"
}

stop_all() {
    end "${started[@]}"
    started=()
    rm -rf "$WORK"/state-* "$WORK"/*.rdb "$WORK"/nodes-*.conf
}

build
parts=("$@")
[[ $# -gt 0 ]] || parts=(one_node three_nodes at_quorum at_one six_nodes memory streams)
for part in "${parts[@]}"; do
    server=() generator=() options=("-r $KEYS" "-r $KEYS")
    "$part"
    stop_all
done
