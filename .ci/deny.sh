#!/usr/bin/env bash
# Checks the dependencies against `.deny.toml`, and installs cargo-deny below `target` if it is missing.
#
#   .ci/deny.sh [advisories] [bans] [licenses] [sources]      all four by default; only advisories need the network
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly VERSION=0.19.0
readonly PREFIX=$PWD/target/cargo-deny-$VERSION
PATH=$PATH:$PREFIX/bin

if ! command -v cargo-deny >/dev/null; then
    # Compiling it takes minutes.
    if command -v micromamba >/dev/null; then
        micromamba create --quiet --yes --prefix "$PREFIX" --override-channels --channel conda-forge "cargo-deny=$VERSION"
    else
        cargo install --locked --root "$PREFIX" "cargo-deny@$VERSION"
    fi
fi
cargo-deny --locked check "$@"
