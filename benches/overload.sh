#!/usr/bin/env bash
# What a node still does when five times as much is asked of it as it can do. The node gets a small part of one processor, so
# that a generator on the same machine can outdo it. For each door: the most it answers to patient clients in a closed loop;
# then as many clients ask for five times that, wait for half a second each, and connect anew where nothing comes; and when
# they have left, others ask for half of it. Prints how much was answered in time during the burst, as a part of the peak, and
# how long after it there was a first second in which everything was answered; then whether that is what it should be: at least
# 90 %, at most 5 s. Needs cargo, curl, perl and the right to make a cgroup; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=1 ZONES=(default) MEMORY=256MiB
readonly FIRST=${FIRST:-27800}
# Processor time of the node, in percent of one core; clients; seconds.
readonly PERCENT=${PERCENT:-10} CLIENTS=${CLIENTS:-4000} BURST=${BURST:-30} AFTER=${AFTER:-10}
source benches/lib/cluster.sh

# Both sides need a file for every connection.
ulimit -n "$(ulimit -Hn)"

# Lets a process have its part of a core, in pieces of a millisecond.
throttle() {
    local name=shoal-overload-$$ period=$((100000 / PERCENT))
    if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
        group=/sys/fs/cgroup/$name
        mkdir "$group"
        echo "1000 $period" >"$group/cpu.max"
    else
        group=/sys/fs/cgroup/cpu/$name
        mkdir "$group"
        echo "$period" >"$group/cpu.cfs_period_us"
        echo 1000 >"$group/cpu.cfs_quota_us"
    fi
    echo "$1" >"$group/cgroup.procs"
}

# Load through the door of $1.
load() {
    local door=$1 place=0
    shift
    [[ $door == grpc ]] && place=2
    "$SHOAL" bench --door "$door" --node "127.0.0.1:$(port 0 "$place")" --keys 10000 --value-size 100 --json \
        --timeline "$WORK/timeline" "$@" >"$WORK/run" || fail "$(cat "$WORK/run")"
}

# Evaluates an expression over the answers and errors of each tenth of a second of the last run.
over_time() {
    perl -MJSON::PP -MList::Util=sum0,first -0777 -e '
        open my $in, "<", shift or die;
        my $run = decode_json(<$in>);
        my $width = $run->{window_seconds};
        my @answers = map { $_->{per_second} * $width } @{$run->{points}};
        my @errors = map { $_->{errors} } @{$run->{points}};
        print eval shift; die $@ if $@' "$WORK/timeline" "$1"
}

build
start_nodes --replicas 1
load resp --preload --duration 1s
throttle "${started[0]}"
trap 'cleanup; sleep 0.1; rmdir "$group"' EXIT
echo "$(nproc) processors, load of the machine $(cut -d' ' -f1 /proc/loadavg), $PERCENT % of a core for the node, $CLIENTS clients"

status=0
for door in resp grpc; do
    load "$door" --concurrency "$CLIENTS" --warmup 2s --duration "${BURST}s"
    peak=$(over_time "int(sum0(@answers[0 .. $BURST * 10 - 1]) / $BURST)")
    load "$door" --concurrency "$CLIENTS" --timeout 500ms --rate $((5 * peak)) --duration "${BURST}s"
    goodput=$(over_time "int(sum0(@answers[0 .. $BURST * 10 - 1]) / $BURST)")
    late=$(over_time "sum0(@errors)")
    # So many that what is asked for can be under way: callers of one client share a connection, which makes them cheap.
    [[ $door == grpc ]] && others=1000 || others=64
    load "$door" --concurrency "$others" --rate $((peak / 2)) --duration "${AFTER}s"
    normal=$(over_time "(first { my \$from = \$_; my @second = \$from .. \$from + 9;
        sum0(@errors[@second]) == 0 && sum0(@answers[@second]) >= 0.9 * $peak / 2 } 0 .. $AFTER * 10 - 10) // $AFTER * 10")
    part=$((100 * goodput / peak))
    echo "$door: at most $peak/s; of $((5 * peak))/s asked for $goodput/s answered, $late in all given up"
    if ((part >= 90)); then verdict=PASS; else verdict=MISS status=1; fi
    echo "$verdict $part % of the peak while overloaded, at least 90"
    if ((normal <= 50)); then verdict=PASS; else verdict=MISS status=1; fi
    echo "$verdict normal $((normal / 10)).$((normal % 10)) s after the burst, at most 5"
done
exit "$status"
