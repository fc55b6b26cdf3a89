#!/usr/bin/env bash
# Cluster clients with their default settings follow a restart, growth, a replacement of all machines, and a freeze.
#
#   run.sh [PATTERN...]       clients of table.py, such as 'ioredis *' or '* pipelines'; all by default
#   run.sh --quick            some of Python and Node.js, without a limit on the time that they take
#   run.sh --port 7379        through the ordinary port instead of the cluster port
#   run.sh --valkey PROGRAM   on Valkey Cluster, from version 9 on, as the control
#
# SHOAL names the command; without it, it is built. Without --quick it needs Go, and installs Java and PHP from Debian.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly DEBIAN=(php-cli php-predis php-redis)

as_root() {
    if [[ $(id -u) -eq 0 ]]; then "$@"; else sudo "$@"; fi
}

node/tests/clients/install.sh 'redis_py resp3' 'ioredis cluster'
if [[ " $* " != *' --quick '* ]]; then
    node/tests/libraries/build.sh
    if ! dpkg -s "${DEBIAN[@]}" &>/dev/null; then
        as_root apt-get update -qq
        as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${DEBIAN[@]}"
    fi
fi
if [[ -z ${SHOAL:-} && " $* " != *' --valkey'* ]]; then CARGO_TARGET_DIR=target cargo build --locked --bin shoal; fi

SHOAL=$(realpath -m "${SHOAL:-target/debug/shoal}")
export SHOAL NODE_PATH=$PWD/target/clients/node_modules PYTHONPATH=$PWD/benches:$PWD/node/tests/failover:$PWD/node/tests/libraries
if unshare -nm true 2>/dev/null; then way=-nm; else way=-rnm; fi
exec unshare "$way" target/clients/venv/bin/python -B node/tests/routing/table.py "$@"
