#!/usr/bin/env bash
# A program elsewhere that depends on the client and the node by this repository's address: checks that cargo finds them with all
# they need. With `--build` also installs the command by that address, builds the program, and lets it talk to a node. That takes
# three minutes, as some dependencies are built with other features than for the tests.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

readonly ADDRESS=file://$PWD
readonly FOLDER=$PWD/target/ci/elsewhere
export CARGO_TARGET_DIR=$PWD/target

if ! git ls-remote "$ADDRESS" HEAD >/dev/null 2>&1 || [[ $(git rev-parse --is-shallow-repository) != false ]]; then
    echo "skipped: $ADDRESS is no whole git repository that others can fetch"
    exit
fi

rm -rf "$FOLDER"
mkdir -p "$FOLDER"
cp -r .ci/elsewhere/src Cargo.lock "$FOLDER"
{
    printf '[package]\nname = "elsewhere"\nedition = "2024"\n[workspace]\n[dependencies]\n'
    # With the node among them, dependencies have the features that the command needs, and are not built again.
    printf 'shoal-client = { git = "%s" }\nshoal-node = { git = "%s" }\n' "$ADDRESS" "$ADDRESS"
    printf 'tokio = { version = "1", features = ["macros", "rt-multi-thread"] }\n'
    sed -n '/^\[profile\.dev/,/^$/p' Cargo.toml
} >"$FOLDER/Cargo.toml"

(cd "$FOLDER" && cargo metadata --format-version 1 >metadata.json)
grep -q '"name":"shoal-client"' "$FOLDER/metadata.json"
if [[ ${1:-} != --build ]]; then exit; fi

cargo install --locked --debug --git "$ADDRESS" --root "$FOLDER" shoal-node
(cd "$FOLDER" && cargo build)

"$FOLDER/bin/shoal" dev --nodes 1 >"$FOLDER/dev.txt" &
readonly NODE=$!
trap 'kill "$NODE" && wait "$NODE" || true' EXIT
until grep -q '^ready' "$FOLDER/dev.txt"; do
    kill -0 "$NODE"
    sleep 0.2
done
"$CARGO_TARGET_DIR/debug/elsewhere"
