#!/usr/bin/env bash
# What a cluster client of Redis notices when a server dies under an open loop: at three nodes of Shoal with three owners per key,
# and at a cluster of three primaries with a replica each, once for every cluster-node-timeout in TIMEOUTS (ms). Prints for each of
# RUNS runs how many requests failed, the longest wait, and for how long some waited more than 100 ms. Draws the last run into
# OUT/failover.svg.
#
# PEER names another server than redis-server, such as valkey-server. SIGNAL=STOP freezes the server: its connections stay open, as
# when its machine loses power. The client is ioredis, because the crate redis stalls after some failovers, which would count against
# the peer. IOREDIS may hold its options as JSON.
#
# Needs cargo, curl, npm, perl, redis-server and redis-cli; all stays on loopback.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly NODES=3 ZONES=(default) MEMORY=256MiB
readonly FIRST=${FIRST:-27350} REDIS=${REDIS:-7000} KEYS=10000 RATE=${RATE:-1000}
readonly RUNS=${RUNS:-3} TIMEOUTS=${TIMEOUTS:-15000 1000} SIGNAL=${SIGNAL:-KILL}
# When the node dies, and how long it is watched after that, in seconds.
readonly DEATH=5 AFTER=${AFTER:-35} OUT=${OUT:-docs/images}
readonly CLIENT=benches/lib/ioredis_client.js
source benches/lib/cluster.sh
source benches/lib/redis.sh

# Takes a name and RESP addresses. Runs the client while the second server dies, then stops all servers.
watch_death() {
    local name=$1 client
    : >"$WORK/client.log"
    "$CLIENT" --node "$2" --keys "$KEYS" --rate "$RATE" --duration $((DEATH + AFTER)) >"$WORK/$name" 2>"$WORK/client.log" &
    client=$!
    started+=("$client")
    until [[ -s $WORK/client.log ]]; do sleep 0.02; done
    sleep "$DEATH"
    if [[ $SIGNAL == KILL ]]; then end "${started[1]}"; else kill "-$SIGNAL" "${started[1]}"; fi
    wait "$client" || fail "$(cat "$WORK/client.log")"
    NAME=$name perl -MJSON::PP -0777 -ne 'my $it = decode_json($_);
        my $slow = grep { $_ > 100 } @{$it->{waits_ms}};
        printf "%s: %d of %d requests failed, the longest wait was %.2f s, for %.1f s some waited more than 100 ms\n", $ENV{NAME},
            $it->{errors}, $it->{hits} + $it->{misses} + $it->{writes} + $it->{errors}, $it->{max_us} / 1e6, $slow / 10' "$WORK/$name"
    end "${started[@]}"
    started=()
    rm -rf "$WORK"/state-* "$WORK"/*.rdb "$WORK"/nodes-*.conf
}

# Takes the names of runs.
draw() {
    perl -MJSON::PP -0777 -e '
        my ($folder, $seconds, $death, @names) = @ARGV;
        my ($width, $height, $left, $top) = (900, 300, 70, 30);
        my $x = sub { $left + $_[0] / $seconds * ($width - $left - 20) };
        my $y = sub { my $ms = $_[0] < 1 ? 1 : $_[0]; $top + (1 - log($ms) / log(100_000)) * ($height - $top - 40) };
        print qq(<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 $width $height" font-family="sans-serif" font-size="12">\n);
        print qq(<rect width="$width" height="$height" fill="white"/>\n);
        for my $line ([1, "1 ms"], [10, "10 ms"], [100, "100 ms"], [1_000, "1 s"], [10_000, "10 s"], [100_000, "100 s"]) {
            my $at = $y->($line->[0]);
            printf qq(<line x1="%d" x2="%d" y1="%.1f" y2="%.1f" stroke="#ddd"/><text x="%d" y="%.1f" text-anchor="end">%s</text>\n),
                $left, $width - 20, $at, $at, $left - 6, $at + 4, $line->[1];
        }
        printf qq(<line x1="%.1f" x2="%.1f" y1="%d" y2="%d" stroke="#888" stroke-dasharray="4"/><text x="%.1f" y="%d">node dies</text>\n),
            $x->($death), $x->($death), $top, $height - 40, $x->($death) + 4, $top + 10;
        printf qq(<text x="%.1f" y="%d">%d s</text>\n), $x->($_) - 8, $height - 22, $_ for grep { $_ % 5 == 0 } 0 .. $seconds;
        for my $n (0 .. $#names) {
            my $colour = ("#0a7", "#c33", "#36c", "#a6a")[$n % 4];
            open my $in, "<", "$folder/$names[$n]" or die;
            my $waits = decode_json(<$in>)->{waits_ms};
            my $points = join " ", map { sprintf "%.1f,%.1f", $x->($_ / 10), $y->($waits->[$_]) } 0 .. $#$waits;
            print qq(<polyline points="$points" fill="none" stroke="$colour" stroke-width="1.5"/>\n);
            printf qq(<text x="%d" y="18" fill="%s">%s</text>\n), $left + 240 * $n, $colour, $names[$n];
        }
        printf qq(<text x="%d" y="%d" text-anchor="middle">longest wait of the requests that were due then</text>\n</svg>\n),
            $width / 2, $height - 6' "$WORK" $((DEATH + AFTER)) "$DEATH" "$@" >"$OUT/failover.svg"
}

# Writes 95 % of the keys.
preload() {
    "$CLIENT" --node "$1" --keys "$KEYS" --read-ratio 0 --rate 5000 --duration 6 &>"$WORK/preload" || fail "$(cat "$WORK/preload")"
}

build
node/tests/clients/install.sh 'ioredis cluster'
export NODE_PATH=target/clients/node_modules
peers=$(seq -s , -f '127.0.0.1:%.0f' $((REDIS + 1)) $((REDIS + 6)))
for ((run = 0; run < RUNS; run++)); do
    names=(Shoal)
    # shellcheck disable=SC2119
    start_nodes
    preload "$(addresses 0)"
    watch_death Shoal "$(addresses 0)"
    for timeout in $TIMEOUTS; do
        names+=("$(basename "${PEER:-redis-server}"), timeout $timeout ms")
        redis_cluster --cluster-node-timeout "$timeout"
        preload "$peers"
        # A replica that has never synchronized cannot be promoted.
        for ((i = 1; i <= 6; i++)); do
            while redis-cli -p $((REDIS + i)) INFO replication | grep -q link_status:down; do sleep 0.2; done
        done
        watch_death "${names[-1]}" "$peers"
    done
done
draw "${names[@]}"
