#!/usr/bin/env bash
# Runs the tests of caching frameworks, unchanged, against a cluster of three real nodes.
#
#   run.sh [--quick | SUITE...]
#
# Prints a table. Fails if a suite does not finish, or if its failures differ from those that exceptions.txt explains. --quick
# takes the tests that install within seconds and depend on no timing. Libraries and logs are below target/frameworks. SHOAL
# names the command; without it, it is built. The suites flush servers on fixed ports, so they get a network of their own.
# Some tests of the full run allow only 30 ms for a request, and need an idle machine. So does aiocache's
# `test_locking_dogpile`: its lock does not wait if it reads a refusal before the winner's answer, also with memcached.
#
# `locks`, `javascript`, `next` and `laravel` are programs of ours around the real libraries, whose packages come without tests.
# `replays` only sends the commands of ASP.NET, Spring Session and Laravel 12. Debian has no redis_rate for Go: redis-gcra, a
# script for the same algorithm, stands in. Rails, Symfony and Laravel are the releases that Debian 12 has. `django_redis` is
# Django's own backend, and `django-redis` the library.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly HERE=$PWD/node/tests/frameworks OUT=$PWD/target/frameworks
readonly NODES=3 ZONES=(default) MEMORY=256MiB FIRST=26000
readonly RESP=(6379 6360 7379) MEMCACHED=(11211 11212 22122)
# For one suite, in seconds.
readonly PATIENCE=600

case ${1:-} in
    --quick) suites=(locks javascript) ;;
    '')
        suites=(django_{redis,memcached,sessions} django-redis cachelib flask_caching aiocache dogpile limits rails)
        suites+=(symfony laravel locks replays javascript next)
        ;;
    *) suites=("$@") ;;
esac

if [[ -z ${HAS_OWN_NETWORK:-} ]]; then
    "$HERE/install.sh" "${suites[@]}"
    if [[ -z ${SHOAL:-} ]]; then CARGO_TARGET_DIR=target cargo build --locked --bin shoal; fi
    if unshare -n true 2>/dev/null; then way=-n; else way=-rn; fi
    HAS_OWN_NETWORK=1 SHOAL=${SHOAL:-target/debug/shoal} exec unshare "$way" "$HERE/run.sh" "$@"
fi
ip link set lo up
source benches/lib/cluster.sh

port() {
    if [[ $2 -eq 0 ]]; then echo "${RESP[$1]}"; else echo $((FIRST + 10 * $1 + $2)); fi
}

# Runs the rest in a folder below OUT. CI tells suites that their servers run already.
within() (
    cd "$OUT/$1"
    shift
    export CI=true PYTHONPATH=$PWD:$PWD/src:$OUT/cachelib/src:$OUT/django:$HERE/python PYTHONPYCACHEPREFIX=$OUT/bytecode
    PATH=$OUT/venv/bin:$PATH NODE_PATH=$OUT/node_modules timeout "$PATIENCE" "$@"
)

django() {
    within django python tests/runtests.py --settings django_settings --parallel 1 -v 2 "$@"
}

pytest() {
    within "$1" python -m pytest -p no_docker -o addopts= -W default -rA --tb=short "${@:2}"
}

suite() {
    case $1 in
        django_redis) django cache.tests.RedisCacheTests ;;
        django_memcached) django cache.tests.{PyMemcache,PyLibMC}CacheTests ;;
        django_sessions) django sessions_tests.tests.{Cache,CacheDB}SessionTests ;;
        django-redis) pytest django_redis tests -k 'not sqlite_' ;;
        cachelib) pytest cachelib tests/test_redis_cache.py::TestRedisCache tests/test_memcached_cache.py::TestMemcachedCache ;;
        flask_caching) pytest flask_caching tests/test_backend_cache.py::Test{Redis,Memcached}Cache ;;
        aiocache) pytest aiocache tests/acceptance -m 'redis or memcached' ;;
        dogpile)
            DOGPILE_REDIS_PORT=${RESP[0]} DOGPILE_MEMCACHED_PORT=${MEMCACHED[0]} \
                pytest dogpile_cache tests/cache/test_{redis,memcached}_backend.py \
                -k '(Redis or PyMemcache or Pylibmc) and not (TLS or ConnectionTest or ArgsTest)'
            ;;
        limits)
            pytest limits tests/test_{strategy,storage}.py tests/integration -m 'redis or memcached' \
                -k 'not (cluster or async or uds or unix or ssl or auth or sentinel)'
            ;;
        rails)
            # The tests share one server, so they run one after another.
            PARALLEL_WORKERS=1 BUNDLE_GEMFILE=$OUT/Gemfile \
                within rails/activesupport ruby -I lib test/cache/stores/redis_cache_store_test.rb --verbose --seed 1
            ;;
        symfony)
            REDIS_HOST=127.0.0.1:${RESP[0]} within symfony phpunit --no-configuration --testdox --bootstrap "$HERE/php/symfony.php" \
                src/Symfony/Component/Cache/Tests/Adapter/RedisTagAwareAdapterTest.php
            ;;
        laravel) within . phpunit --testdox "$HERE/php/LaravelTest.php" ;;
        locks | replays) within . python "$HERE/python/$1.py" -v ;;
        next) within . node --test-reporter=tap "$HERE/node/next.js" ;;
        javascript) within . node --test-reporter=tap "$HERE/node/libraries.js" ;;
        *) fail "there is no suite $1" ;;
    esac
}

# Symfony refuses a server that may evict its sets of tags. No suite fills the memory.
for ((i = 0; i < NODES; i++)); do
    start_node "$i" --memcached "127.0.0.1:${MEMCACHED[i]}" --request-timeout 30s --eviction-policy noeviction
done
for ((i = 0; i < NODES; i++)); do ready "$i"; done
for name in "${suites[@]}"; do
    redis-cli -p "${RESP[0]}" FLUSHALL >/dev/null
    suite "$name" &>"$OUT/$name.log" </dev/null || true
done
python3 "$HERE/table.py" "$HERE/exceptions.txt" "$OUT" "${suites[@]}"
