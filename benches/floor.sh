#!/usr/bin/env bash
# What a request costs one node on one processor, beside redis-server, memcached, and a server that holds nothing and always answers
# the same value; then a unary call of gRPC and a request of HTTP beside the same of a bare tonic and a bare axum. All take turns under
# the same clients. Prints medians, as tables: the processor time of a request, its ratio to the server named in the heading,
# turn by turn, requests per second, and what clients waited.
#
#   floor.sh [caches | doors]...
#
# TURNS is how often each server has its turn, SECONDS_EACH how long that is.
#
# Needs cargo, curl, redis-server, redis-tools, memcached and h2load (nghttp2-client); all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=1 ZONES=(default) MEMORY=512MiB
readonly FIRST=${FIRST:-28700} REDIS=${REDIS:-22600}
readonly TURNS=${TURNS:-9} SECONDS_EACH=${SECONDS_EACH:-2}
source benches/lib/cluster.sh
source benches/lib/redis.sh

generator=()
if [[ $(nproc) -gt 1 ]]; then server=(taskset -c 0) generator=(taskset -c 1); fi

# What asks servers prints how many requests there were, how many per second, and p50, p99 and p99.9 of what clients waited, in ms.
clients() {
    "${generator[@]}" "$CLIENTS" --node "127.0.0.1:$2" --protocol "$1" --connections "$3" --pipeline "$4" \
        --duration "$SECONDS_EACH" --filled
}
requests() {
    rm -f "$WORK/requests"
    "${generator[@]}" h2load --duration "$SECONDS_EACH" --warm-up-time 0 --log-file "$WORK/requests" "$@" >"$WORK/h2load"
    awk '$2 == 200 { print $3 / 1000 }' "$WORK/requests" | sort -g | awk -v seconds="$SECONDS_EACH" '
        { ms[NR] = $1 }
        END { if (NR) print NR, NR / seconds, ms[int(NR * 0.5) + 1], ms[int(NR * 0.99) + 1], ms[int(NR * 0.999) + 1] }'
}
unary() {
    # A message is not compressed, 18 bytes long, and says that the first field is a key of 16.
    printf '\0\0\0\0\22\12\20key:000000000042' >"$WORK/get"
    requests --clients 1 --max-concurrent-streams 50 --data "$WORK/get" --header 'content-type: application/grpc' \
        --header 'te: trailers' "http://127.0.0.1:$1/shoal.kv.v1.Kv/Get"
}
page() {
    requests --h1 --clients 50 "http://127.0.0.1:$1/cache/key:000000000042"
}

# Writes all keys.
fill() {
    "$CLIENTS" --node "127.0.0.1:$2" --protocol "$1" --connections 1 --duration 0 >"$WORK/filled"
}

# by_turns WHAT SERVER..., each a name, its process and what asks it, separated by tabs. Ratios are those to the last one.
by_turns() {
    local what=$1 turn i server name pid ask before after seen
    shift
    for ((turn = 0; turn < TURNS; turn++)); do
        for ((i = 0; i < $#; i++)); do
            # Nobody is always the first.
            server=$(((turn + i) % $# + 1))
            IFS=$'\t' read -r name pid ask <<<"${!server}"
            before=$(ticks "$pid")
            read -ra seen < <($ask) || true
            after=$(ticks "$pid")
            [[ ${#seen[@]} -ge 5 ]] || fail "$name has not answered"
            printf '%s\t' "$server" "$name" $((after - before)) "${seen[@]:0:5}"
            echo
        done
    done >"$WORK/turns"
    printf '\n| %s | us | ratio | requests/s | p50, p99, p99.9 ms |\n|---|---|---|---|---|\n' "$what"
    perl -F'\t' -lane '
        my ($server, $name, $ticks, $count, @seen) = @F;
        $name[$server] = $name;
        push @{$us[$server]}, $ticks * 10_000 / $count;
        push @{$column[$server][$_]}, $seen[$_] for 0 .. 3;
        sub middle { (sort { $a <=> $b } @_)[$#_ / 2] }
        END {
            for my $server (1 .. $#name) {
                my @ratio = sort { $a <=> $b } map { $us[$server][$_] / $us[-1][$_] } 0 .. $#{$us[-1]};
                printf "| %s | %.2f | %.2f (%.2f to %.2f) | %.0f | %.2f, %.2f, %.2f |\n", $name[$server], middle(@{$us[$server]}),
                    middle(@ratio), @ratio[0, -1], map { middle(@$_) } @{$column[$server]};
            }
        }' "$WORK/turns"
}

caches() {
    local load
    redis "$REDIS"
    "${server[@]}" memcached -l 127.0.0.1 -p $((REDIS + 1)) -U 0 -t 1 -m 512 -u "$(id -un)" &
    started+=($!)
    fill resp "$REDIS"
    fill memcached $((REDIS + 1))
    for load in "50 1" "50 16" "1 1"; do
        by_turns "Connections, requests at once on each: ${load/ /, }" \
            "Shoal"$'\t'"${started[0]}"$'\t'"clients resp $(port 0 0) $load" \
            "Shoal as memcached"$'\t'"${started[0]}"$'\t'"clients memcached $(port 0 4) $load" \
            "memcached"$'\t'"${started[3]}"$'\t'"clients memcached $((REDIS + 1)) $load" \
            "no cache"$'\t'"${started[1]}"$'\t'"clients resp $(port 0 5) $load" \
            "redis-server"$'\t'"${started[2]}"$'\t'"clients resp $REDIS $load"
    done
}

doors() {
    by_turns "gRPC, 50 unary calls at once over one connection" \
        "Shoal"$'\t'"${started[0]}"$'\t'"unary $(port 0 2)" "tonic alone"$'\t'"${started[1]}"$'\t'"unary $(port 0 6)"
    by_turns "HTTP, 50 connections" \
        "Shoal"$'\t'"${started[0]}"$'\t'"page $(port 0 1)" "axum alone"$'\t'"${started[1]}"$'\t'"page $(port 0 7)"
}

build
if [[ -z ${CLIENTS:-} ]]; then CLIENTS=$(benchmark clients); fi
if [[ -z ${BARE:-} ]]; then BARE=$(benchmark bare); fi
start_nodes --replicas 1 --threads 1 --memcached "127.0.0.1:$(port 0 4)"
"${server[@]}" "$BARE" --resp "127.0.0.1:$(port 0 5)" --grpc "127.0.0.1:$(port 0 6)" --http "127.0.0.1:$(port 0 7)" &
started+=($!)
fill resp "$(port 0 0)"
parts=("$@")
[[ $# -gt 0 ]] || parts=(caches doors)
for part in "${parts[@]}"; do "$part"; done
