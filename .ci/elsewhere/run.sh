#!/usr/bin/env bash
# A program elsewhere that depends on the client and the node by a repository's address: checks that cargo finds them with all
# they need. With `--build` also installs the command by that address, builds the program, and lets it talk to a node. It runs the
# tests of the shop in the same way. That takes ten minutes, as dependencies are built with other features than for the tests.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

readonly FOLDER=$PWD/target/ci/elsewhere
readonly ADDRESS=file://$FOLDER/shoal.git
export CARGO_TARGET_DIR=$PWD/target

# Commits the files as they are to a new repository: cargo cannot fetch from a shallow clone or an unpacked archive. With a fixed
# date, equal files make the same commit, so cargo's cache does not grow.
publish() (
    export GIT_DIR=${ADDRESS#file://} GIT_WORK_TREE=$PWD GIT_CONFIG_GLOBAL=/dev/null GIT_{AUTHOR,COMMITTER}_DATE='1000000000 +0000'
    git init --quiet --initial-branch main
    git add --all
    git -c user.name=Shoal -c user.email=shoal@example.invalid commit --quiet --message Shoal
)

rm -rf "$FOLDER"
mkdir -p "$FOLDER"
publish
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
# The example of docs/use/SIMULATION.md, as that page has it copied.
cp -r sim/examples/shop "$FOLDER"
sed -i "s|{ path = \"[^\"]*\" }|{ git = \"$ADDRESS\" }|" "$FOLDER/shop/Cargo.toml"
cp Cargo.lock "$FOLDER/shop"
(cd "$FOLDER/shop" && cargo metadata --format-version 1 >metadata.json)
grep -q '"name":"shoal-sim"' "$FOLDER/shop/metadata.json"
if [[ ${1:-} != --build ]]; then exit; fi

(cd "$FOLDER/shop" && CARGO_TARGET_DIR=target cargo test)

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
