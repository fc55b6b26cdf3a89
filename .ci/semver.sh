#!/usr/bin/env bash
# Compares the public API of the published crates with the last release, and fails for a change that breaks a user.
# The manifests of `node` and `proto` turn some findings into warnings. Run it before a release.
# `.ci/run` leaves it out, because `cargo install cargo-semver-checks` alone takes ten minutes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly RELEASED=fefa150

# `minor` allows additions and nothing else, whatever the version numbers say.
cargo semver-checks --baseline-rev "$RELEASED" --release-type minor \
    -p shoal-client -p shoal-proto -p shoal-membership -p shoal-node
