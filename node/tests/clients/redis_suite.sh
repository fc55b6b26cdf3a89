#!/usr/bin/env bash
# Runs Redis's own tests of types, keys, transactions, scripts and pub/sub against a Shoal cluster, and holds what fails
# against redis_suite.txt, which explains every failure that is meant.
#
#   redis_suite.sh [UNIT...]
#
# The tests come with Debian's source of Redis and are kept below target/clients. Needs tclsh, apt-get and curl. SHOAL names
# the command; without it, it is built. A debug build is too slow for the fuzz tests: SKIP is a regular expression for tests to
# leave out. With SHOAL_SINGLE_SLOT_DATABASES=0 the units of streams run in a single-slot database.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly HERE=$PWD/node/tests/clients OUT=$PWD/target/clients/redis

readonly NODES=3 ZONES=(default) MEMORY=256MiB
readonly FIRST=${FIRST:-26800}
readonly UNITS=(
    unit/type/{string,incr,hash,set,zset,list,list-2,stream,stream-cgroups}
    unit/{bitops,bitfield,sort,geo,hyperloglog,expire,keyspace,scan,other,protocol,quit,multi,scripting,pubsub,pubsubshard}
)
# The suite cannot report their failure: 36 need DEBUG PROTOCOL and break its parser, one needs a replica and passes regardless.
readonly SKIPPED='/^test RESP./. .* protocol parsing$|^INCRBYFLOAT: We can call scripts'${SKIP:+|$SKIP}
readonly RELEASE=bookworm VERSION=7.0.15
# For one unit and for one test, in seconds.
readonly PATIENCE=${PATIENCE:-120}

fetch() {
    local options=(-o "Dir::Etc::sourcelist=$OUT/source.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$OUT/lists")
    command -v tclsh >/dev/null || fail "tclsh is not installed"
    mkdir -p "$OUT/lists/partial"
    echo "deb-src http://deb.debian.org/debian $RELEASE main" >"$OUT/source.list"
    (
        cd "$OUT"
        apt-get "${options[@]}" update -qq
        apt-get "${options[@]}" source -qq --download-only redis
    )
}

# shellcheck disable=SC2016 # Single quotes hold Tcl.
unpack() {
    tar -xf "$OUT/redis_$VERSION.orig.tar.gz" -C "$WORK" --strip-components 1 --no-same-owner "redis-$VERSION/tests"
    sed -i "\|^source tests/support/util.tcl|a source {$HERE/redis_suite.tcl}" "$WORK/tests/test_helper.tcl"
    # Around each unit the suite changes settings of Redis, and Shoal has not all of them.
    sed -i 's/r config set \$param \$val$/catch {&}/' "$WORK/tests/support/server.tcl"
    # The first part of this unit needs no server of its own.
    sed -i '1s/ external:skip//' "$WORK/tests/unit/pubsubshard.tcl"
    # The longest loops take fewer turns, so that the suite ends within minutes.
    sed -i 's/{$i < 1000}/{$i < 100}/' "$WORK/tests/unit/type/list-2.tcl"
    sed -i 's/{$x < 10000}/{$x < 3000}/' "$WORK/tests/unit/hyperloglog.tcl"
    sed -i 's/set attempt 30 }/set attempt 11 }/' "$WORK/tests/unit/geo.tcl"
    # These data serve only tests that a cluster skips.
    sed -i -E '/^ +10000? (lpush|sadd) /d' "$WORK/tests/unit/sort.tcl"
}

# Runs a unit or what is left of it by `--only`; it tells of each test in a line that begins with [ok], [err] or so.
suite() {
    (
        cd "$WORK"
        timeout "$PATIENCE" tclsh tests/test_helper.tcl --host 127.0.0.1 --port "$(port 0 0)" --singledb --cluster-mode \
            --ignore-encoding --ignore-digest --no-latency --durable --clients 1 --baseport $((FIRST + 90)) \
            --skiptest "$SKIPPED" --single "$@" 2>&1
    ) | sed 's/\x1b\[[0-9;]*m//g'
}

SHOAL=${SHOAL:-target/debug/shoal}
if [[ $SHOAL == target/debug/shoal ]]; then CARGO_TARGET_DIR=target cargo build --locked --bin shoal; fi
source benches/lib/cluster.sh
[[ -e $OUT/redis_$VERSION.orig.tar.gz ]] || fetch
unpack
start_nodes --request-timeout 4s
units=("$@")
if [[ ${#units[@]} -eq 0 ]]; then units=("${UNITS[@]}"); fi
mkdir "$WORK/results"
for unit in "${units[@]}"; do
    said=$WORK/results/${unit//\//-}
    suite "$unit" >"$said" || true
    # A test that fails half-way leaves its connection as no other test expects it: unlisted failures run once more, alone.
    sed -n "s|^\[err\]: \(.*\) in tests/$unit.tcl\$|\1|p" "$said" | sort -u | while read -r name; do
        if grep -qF "$unit | $name | " "$HERE/redis_suite.txt"; then continue; fi
        suite "$unit" --only "$name" </dev/null >"$said.alone" || true
        grep -E -A 1 '^\[(ok|err|exception)\]' "$said.alone" | sed 's/^\[/[alone &/' >>"$said" || true
    done
    rm -f "$said.alone"
    echo "$unit: $(grep -c '^\[ok\]' "$said" || true) passed at once, after $SECONDS s"
done
if [[ -n ${KEEP:-} ]]; then cp -r "$WORK/results" "$KEEP"; fi
python3 "$HERE/redis_suite.py" "$WORK/results" "$HERE/redis_suite.txt" "${units[@]}"
