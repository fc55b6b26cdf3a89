# shellcheck shell=bash
# What the tests of packages share. SHOAL names the command; by default it is the one that `cargo test` built.
set -euo pipefail
TOP=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../..")
SHOAL=$(realpath -e "${SHOAL:-$TOP/target/debug/shoal}")
readonly TOP DEPLOY=$TOP/node/deploy
# Where install.sh puts its programs.
# shellcheck disable=SC2034
readonly KUBERNETES=$TOP/target/kubernetes
export SHOAL PATH=$PATH:$TOP/target/deploy/bin

fail() {
    echo "error: $*" >&2
    exit 1
}

# Runs this script again with a network, mounts and processes of its own: default ports are free, and nothing stays behind.
isolate() {
    [[ $(id -u) -eq 0 ]] || fail "$0 needs root"
    if [[ -z ${ISOLATED:-} ]]; then ISOLATED=1 exec unshare --net --mount-proc --pid --kill-child "$0" "$@"; fi
    ip link set lo up
}

# Makes packages in a new directory, $work.
package() {
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    OUT=$work COMPRESSION=1 "$DEPLOY/package.sh" "$@" >/dev/null
}

# expect STATUS PATTERN COMMAND...: the command exits so and prints a matching line.
expect() {
    local status=0 output
    output=$("${@:3}" 2>&1) || status=$?
    if [[ $status -ne $1 ]] || ! grep -Eq -e "$2" <<<"$output"; then
        fail "${*:3}: expected exit code $1 and '$2', got $status and: $output"
    fi
}

eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" &>/dev/null; do
        [[ $SECONDS -lt $deadline ]] || fail "$*: $("$@" 2>&1)"
        sleep 0.2
    done
}
