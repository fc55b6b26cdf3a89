#!/usr/bin/env bash
# Installs what the named suites need below target/frameworks, and Ruby and PHP from Debian. Versions are pinned.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly HERE=$PWD/node/tests/frameworks OUT=$PWD/target/frameworks
readonly RELEASE=bookworm

# What other pins have installed is stale.
pins=$(cat "$HERE"/{install.sh,python/*.txt,node/package-lock.json} | cksum)
if [[ $(cat "$OUT/pins" 2>/dev/null) != "$pins" ]]; then rm -rf "$OUT"; fi
mkdir -p "$OUT/done"
cd "$OUT"
echo "$pins" >pins

once() {
    if [[ -e done/$* ]]; then return; fi
    "$@"
    touch "done/$*"
}

as_root() {
    if [[ $(id -u) -eq 0 ]]; then "$@"; else sudo "$@"; fi
}

requirements() {
    once python3 -m venv venv
    venv/bin/pip install --quiet --disable-pip-version-check --no-compile --no-deps -r "$HERE/python/$1.txt"
}

unpack() {
    mkdir -p "$1"
    tar -xf "$2" -C "$1" --strip-components 1 --no-same-owner
}

# Only the source distribution has the tests.
sdist() {
    once requirements quick
    if [[ $1 != django ]]; then once requirements rest; fi
    venv/bin/pip download --quiet --disable-pip-version-check --no-deps --no-binary :all: --no-build-isolation "$1==$2"
    unpack "$1" "$1-$2.tar.gz"
}

javascript() {
    cp "$HERE"/node/package{,-lock}.json .
    npm ci --silent --no-audit --no-fund --ignore-scripts --legacy-peer-deps
}

debian() {
    as_root apt-get update -qq
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"
}

debian_source() {
    local options=(-o "Dir::Etc::sourcelist=$OUT/source.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$OUT/lists")
    mkdir -p lists/partial
    echo "deb-src http://deb.debian.org/debian $RELEASE main" >source.list
    apt-get "${options[@]}" update -qq
    apt-get "${options[@]}" source -qq --download-only "$1"
    unpack "$1" "$1"_*.orig.tar.xz
}

rails() {
    debian ruby ruby-{activesupport,connection-pool,hiredis,rack,redis}
    printf "gem '%s'\n" activesupport connection_pool hiredis rack redis >Gemfile
    debian_source rails
}

php() {
    debian phpunit php-{cli,redis,predis,cache-integration-tests,symfony-cache,illuminate-{cache,container,redis}}
}

for suite; do
    case $suite in
        django_memcached) once requirements rest ;&
        django_*) once sdist django 5.2.20 ;;
        django-redis) once sdist django 5.2.20; once sdist django_redis 7.0.0 ;;
        flask_caching) once sdist flask_caching 2.5.1 ;&
        cachelib) once sdist cachelib 0.17.2 ;;
        aiocache) once sdist aiocache 0.12.3 ;;
        dogpile) once sdist dogpile_cache 1.5.0 ;;
        limits) once sdist limits 5.8.0 ;;
        locks | replays) once requirements quick ;;
        symfony) once debian_source symfony ;&
        laravel) once php ;;
        javascript | next | bullmq) once javascript ;;
        celery | rq) once requirements quick; once requirements queues ;;
        sidekiq) once debian ruby ruby-sidekiq ;;
        rails) once rails ;;
    esac
done
