#!/usr/bin/env bash
# What one and the same client notices of a death: three nodes of Shoal with three owners per key, and a Redis Cluster of three
# masters with a replica each, under their default settings, lose a node under an open loop of a cluster client of Redis. Prints how
# many requests failed, the longest that one waited, and for how long some waited more than 100 ms, and draws the longest wait over
# time into docs/images/failover.svg. Needs cargo, curl, perl, redis-server and redis-cli; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=256MiB
readonly FIRST=${FIRST:-27350} REDIS=${REDIS:-7000} KEYS=10000 RATE=${RATE:-1000}
# When the node dies, and how long it is watched after that, in seconds.
readonly DEATH=5 AFTER=${AFTER:-35} OUT=${OUT:-docs/images}
source benches/lib/cluster.sh

# Has the client work with these doors while a process is killed.
watch_death() {
    local name=$1 doors=$2 victim=$3 client
    "$CLUSTER_CLIENT" --node "$doors" --keys "$KEYS" --rate "$RATE" --duration $((DEATH + AFTER)) >"$WORK/$name" 2>"$WORK/client.log" &
    client=$!
    started[30]=$client
    sleep "$DEATH"
    end "$victim"
    wait "$client" || fail "$(cat "$WORK/client.log")"
    perl -MJSON::PP -0777 -ne 'my $it = decode_json($_);
        my $slow = grep { $_ > 100 } @{$it->{waits_ms}};
        printf "%s: %d of %d requests failed, the longest wait was %.1f s, for %.1f s some waited more than 100 ms\n", $ARGV,
            $it->{errors}, $it->{hits} + $it->{misses} + $it->{writes} + $it->{errors}, $it->{max_us} / 1e6, $slow / 10' "$WORK/$name" |
        sed "s|^$WORK/||"
}

draw() {
    perl -MJSON::PP -0777 -e '
        my ($width, $height, $left, $top, $seconds, $death) = (900, 300, 70, 30, $ARGV[2], $ARGV[3]);
        my $x = sub { $left + $_[0] / $seconds * ($width - $left - 20) };
        my $y = sub { my $ms = $_[0] < 1 ? 1 : $_[0]; $top + (1 - log($ms) / log(100_000)) * ($height - $top - 40) };
        print qq(<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 $width $height" font-family="sans-serif" font-size="12">\n);
        print qq(<rect width="$width" height="$height" fill="white"/>\n);
        for my $line ([1, "1 ms"], [10, "10 ms"], [100, "100 ms"], [1_000, "1 s"], [10_000, "10 s"], [100_000, "100 s"]) {
            my $at = $y->($line->[0]);
            printf qq(<line x1="%d" x2="%d" y1="%.1f" y2="%.1f" stroke="#ddd"/><text x="%d" y="%.1f" text-anchor="end">%s</text>\n),
                $left, $width - 20, $at, $at, $left - 6, $at + 4, $line->[1];
        }
        printf qq(<line x1="%.1f" x2="%.1f" y1="%d" y2="%d" stroke="#888" stroke-dasharray="4"/><text x="%.1f" y="%d">node killed</text>\n),
            $x->($death), $x->($death), $top, $height - 40, $x->($death) + 4, $top + 10;
        printf qq(<text x="%.1f" y="%d">%d s</text>\n), $x->($_) - 8, $height - 22, $_ for grep { $_ % 5 == 0 } 0 .. $seconds;
        for my $curve (["Shoal", "#0a7", $ARGV[0], 0], ["Redis Cluster", "#c33", $ARGV[1], 110]) {
            my ($name, $colour, $file, $place) = @$curve;
            open my $in, "<", $file or die;
            my $waits = decode_json(<$in>)->{waits_ms};
            my $points = join " ", map { sprintf "%.1f,%.1f", $x->($_ / 10), $y->($waits->[$_]) } 0 .. $#$waits;
            print qq(<polyline points="$points" fill="none" stroke="$colour" stroke-width="1.5"/>\n);
            printf qq(<text x="%d" y="18" fill="%s">%s</text>\n), $left + $place, $colour, $name;
        }
        printf qq(<text x="%d" y="%d" text-anchor="middle">longest wait of the requests that were due then</text>\n</svg>\n),
            $width / 2, $height - 6' "$WORK/shoal" "$WORK/redis" $((DEATH + AFTER)) "$DEATH" >"$OUT/failover.svg"
}

build
if [[ -z ${CLUSTER_CLIENT:-} ]]; then CLUSTER_CLIENT=$(benchmark cluster_client); fi
start_nodes
"$SHOAL" bench --node "$(addresses 0)" --keys "$KEYS" --preload --requests 1000 --json >"$WORK/run"
watch_death shoal "$(addresses 0)" "${started[1]}"
end "${started[@]}"

doors=()
for ((i = 0; i < 6; i++)); do
    mkdir "$WORK/redis-$i"
    (cd "$WORK/redis-$i" && exec redis-server --port $((REDIS + i)) --cluster-enabled yes --save '' --appendonly no) >"$WORK/redis-$i.log" &
    started[10 + i]=$!
    doors+=("127.0.0.1:$((REDIS + i))")
done
sleep 1
redis-cli --cluster create "${doors[@]}" --cluster-replicas 1 --cluster-yes >"$WORK/create.log" || fail "$(cat "$WORK/create.log")"
until redis-cli -p "$REDIS" CLUSTER INFO | grep -q cluster_state:ok; do sleep 0.2; done
sleep 3
watch_death redis "$(IFS=,; echo "${doors[*]}")" "${started[11]}"
draw
