#!/usr/bin/env bash
# What clients notice while the members of a cluster change: three nodes that hold a million keys become five, one of the five is
# replaced, two leave, and all that are left are restarted one after the other. Meanwhile two open loops go on: Shoal's own client
# at QUORUM, and a cluster client of Redis at ONE. Prints a line for each step: how long it took, errors, hit ratio and p99 of
# both, how many copies of slots moved beside the fewest that could, and how far the fullest node is above its share. In the end
# every key is read once at QUORUM. Needs cargo, curl and perl; all stays on loopback.
# shellcheck disable=SC2016 # Single quotes hold Perl.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=1GiB
readonly FIRST=${FIRST:-27900}
readonly KEYS=${KEYS:-1000000} RATE=${RATE:-1000} QUIET=${QUIET:-10}
source benches/lib/cluster.sh

# Nodes 3 and up are not among the first members.
door() {
    echo "127.0.0.1:$(port "$1" "$2")"
}

shoal() {
    local command=$1 node=$2
    shift 2
    "$SHOAL" "$command" --node "$(door "$node" 2)" "$@"
}

newcomer() {
    SEEDS=$(addresses 3) start_node "$1"
    ready "$1"
    until "$SHOAL" status --node "$(door 1 2)" | grep -q "$(door "$1" 3) .* up "; do sleep 0.2; done
}

# Evaluates an expression over the JSON in a file.
from() {
    perl -MJSON::PP -MList::Util=sum0,max -0777 -e '
        open my $in, "<", shift or die;
        my $it = decode_json(<$in>);
        print eval shift; die $@ if $@' "$@"
}

# Who owns which slots, as node 1 has it, into a file.
ring() {
    shoal ring 1 --slots --json >"$1"
}

# Copies of slots that moved from one ring to another, in multiples of the fewest that can, and how far the fullest node is above
# its share.
moved() {
    perl -MJSON::PP -MList::Util=sum0,max -e '
        my ($before, $after) = map { local $/; open my $in, "<", $_ or die; decode_json(<$in>) } @ARGV;
        my (@held, @share);
        for my $ring ($before, $after) {
            my %held;
            for my $range (@{$ring->{ranges}}) {
                $held{$_}{$range->{first}} = $range->{last} for @{$range->{owners}};
            }
            my %slots = map { my $node = $_; ($node => { map { $_ => 1 } map { $_ .. $held{$node}{$_} } keys %{$held{$node}} }) } keys %held;
            push @held, \%slots;
        }
        my ($old, $new) = @held;
        my $moved = sum0 map { my $node = $_; scalar grep { !$old->{$node}{$_} } keys %{$new->{$node}} } keys %$new;
        my %fair = map { $_->{node_id} => $_->{fair_percent} } @{$after->{nodes}};
        my %was = map { $_->{node_id} => $_->{fair_percent} } @{$before->{nodes}};
        my $copies = 16384 * $after->{replicas};
        my $least = sum0 map { max(0, $fair{$_} - ($was{$_} // 0)) / 100 * $copies } keys %fair;
        my $full = max map { $_->{fair_percent} ? $_->{share_percent} / $_->{fair_percent} : 0 } @{$after->{nodes}};
        printf "%s, %+.1f %%", $least >= 1 ? sprintf("%.2f", $moved / $least) : "-", 100 * ($full - 1)' "$@"
}

# Runs a step while both clients are at work, and says what they saw.
during() {
    local name=$1 began
    shift
    ring "$WORK/before"
    "$SHOAL" bench --door grpc --node "$(door 1 2),$(door 2 2)" --keys "$KEYS" --consistency QUORUM --rate "$RATE" \
        --distribution uniform --concurrency 16 --duration 30m --json >"$WORK/quorum" 2>>"$WORK/loads.log" &
    started[20]=$!
    "$CLUSTER_CLIENT" --node "$(door 1 0),$(door 2 0)" --keys "$KEYS" --rate "$RATE" --duration 1800 \
        >"$WORK/one" 2>>"$WORK/loads.log" &
    started[21]=$!
    sleep 3
    began=$(date +%s%N)
    "$@" >>"$WORK/steps.log"
    local took=$((($(date +%s%N) - began) / 1000000))
    sleep 2
    kill -INT "${started[20]}" "${started[21]}"
    wait "${started[20]}" "${started[21]}" || fail "$(cat "$WORK/loads.log")"
    ring "$WORK/after"
    printf '%-28s %6.1f s  %s  %s  %s\n' "$name" "$(perl -e "print $took / 1000")" \
        "$(from "$WORK/quorum" 'sprintf "%6d %4d %6.2f %% %7.1f ms", $it->{gets} + $it->{sets}, sum0(map { $_->{count} } values %{$it->{errors}}), 100 * $it->{hit_ratio}, $it->{get_hits}{p99_us} / 1000')" \
        "$(from "$WORK/one" 'sprintf "%6d %4d %6.2f %% %7.1f ms", $it->{hits} + $it->{misses} + $it->{writes}, $it->{errors}, 100 * $it->{hits} / ($it->{hits} + $it->{misses}), $it->{p99_us} / 1000')" \
        "$(moved "$WORK/before" "$WORK/after")"
}

joins() {
    newcomer "$1"
    shoal join "$1"
}

replaces() {
    newcomer "$1"
    shoal join "$1" --replace "$(door "$2" 3)"
    end "${started[$2]}"
}

leaves() {
    shoal leave "$1"
    end "${started[$1]}"
}

restarts() {
    local node
    for node; do
        kill -TERM "${started[node]}"
        wait "${started[node]}" || true
        SEEDS=$(addresses 3) start_node "$node"
        ready "$node"
        until curl -sf -o "$WORK/safe" "http://$(door 1 1)/health/safe-to-stop"; do sleep 0.2; done
    done
}

build
if [[ -z ${CLUSTER_CLIENT:-} ]]; then CLUSTER_CLIENT=$(benchmark cluster_client); fi
start_nodes
"$SHOAL" bench --door grpc --node "$(addresses 2)" --keys "$KEYS" --consistency QUORUM --preload --requests 1000 --json >"$WORK/run"
echo "$(shoal status 0 --json | perl -MJSON::PP -MList::Util=sum0 -0777 -ne 'print sum0 map { $_->{report}{entries} } @{decode_json($_)->{nodes}}') copies of $KEYS keys"
printf '%-28s %8s  %-33s  %-33s  %s\n' "" "took" "QUORUM: requests, errors, hits, p99" "ONE: requests, errors, hits, p99" "moved, fullest"

during "nothing" sleep "$QUIET"
during "a fourth node joins" joins 3
during "a fifth node joins" joins 4
during "a sixth replaces the first" replaces 5 0
during "the fifth leaves" leaves 4
during "the fourth leaves" leaves 3
during "all restart" restarts 1 2 5
during "nothing" sleep "$QUIET"

perl -e 'print pack "V*", 0 .. $ARGV[0] - 1' "$KEYS" >"$WORK/every-key"
"$SHOAL" bench --door grpc --node "$(door 1 2),$(door 2 2)" --trace "$WORK/every-key" --fill=false --consistency QUORUM \
    --json >"$WORK/run"
from "$WORK/run" '"of $it->{gets} keys read at QUORUM in the end $it->{get_misses}{count} are missing, $it->{corrupt} are wrong\n"'
