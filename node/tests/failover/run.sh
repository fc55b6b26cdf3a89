#!/usr/bin/env bash
# Client libraries work through the failure of their own node: it is killed, frozen, cut off from its peers, or restarted.
#
#   run.sh [--quick] [PATTERN...]      cases of table.py, such as 'redis-py *' or '* sentinel'; all by default
#   run.sh --queues [QUEUE...]         celery, sidekiq and bullmq through all these faults, with JOBS jobs; 5000 by default
#
# FAULTS   some of "kill freeze cut restart"
# SHOAL    the command; without it, it is built
#
# --quick takes Python and Node.js, and sets no limit on stalls. Otherwise Ruby, PHP and HAProxy are installed from Debian.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly DEBIAN=(haproxy ruby ruby-redis php-cli php-predis php-redis)

as_root() {
    if [[ $(id -u) -eq 0 ]]; then "$@"; else sudo "$@"; fi
}

node/tests/clients/install.sh 'redis_py resp3' 'ioredis cluster'
program=table
if [[ ${1:-} == --queues ]]; then
    program=queues
    shift
    node/tests/frameworks/install.sh celery sidekiq bullmq
elif [[ ${1:-} != --quick ]] && ! dpkg -s "${DEBIAN[@]}" &>/dev/null; then
    as_root apt-get update -qq
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${DEBIAN[@]}"
fi
if [[ -z ${SHOAL:-} ]]; then CARGO_TARGET_DIR=target cargo build --locked --bin shoal; fi

SHOAL=$(realpath "${SHOAL:-target/debug/shoal}")
export SHOAL NODE_PATH=$PWD/target/clients/node_modules
if unshare -nm true 2>/dev/null; then way=-nm; else way=-rnm; fi
exec unshare "$way" target/clients/venv/bin/python -B "node/tests/failover/$program.py" "$@"
