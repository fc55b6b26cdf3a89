#!/usr/bin/env bash
# Crosses states, events, changes and observers on real nodes. Each list has its file, and a new entry meets all those of the others.
#
#   run.sh [PATTERN...]        pairs of a state and an event, such as evicting/kill or '*/cut'; all by default
#   run.sh --quick             a part, which --seed chooses
#   run.sh --help              the other options
#
# SHOAL            the command; without it, it is built. All pairs need an optimized one.
# SHOAL_PREVIOUS   that of the last release; without it, it is built unless --quick does without it
set -euo pipefail
if [[ -n ${SHOAL:-} ]]; then SHOAL=$(realpath "$SHOAL"); fi
if [[ -n ${SHOAL_PREVIOUS:-} ]]; then SHOAL_PREVIOUS=$(realpath "$SHOAL_PREVIOUS"); fi
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

node/tests/clients/install.sh 'grpc_python reflection'
if [[ -z ${SHOAL:-} ]]; then
    if [[ " $* " == *' --quick '* ]]; then profile=dev; else profile=release; fi
    CARGO_TARGET_DIR=target cargo build --locked --bin shoal --profile "$profile"
    SHOAL=$PWD/target/${profile/dev/debug}/shoal
fi

# gRPC looks for its .proto files where Python looks for modules.
export SHOAL PYTHONPATH=$PWD/benches:$PWD/node/tests/failover:$PWD/proto/proto PYTHONPYCACHEPREFIX=$PWD/target/pycache
unset PYTHONDONTWRITEBYTECODE
export GRPC_ENABLE_FORK_SUPPORT=0 GRPC_VERBOSITY=NONE
exec target/clients/venv/bin/python node/tests/crossed/runner.py "$@"
