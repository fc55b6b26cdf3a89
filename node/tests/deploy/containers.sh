#!/usr/bin/env bash
# Runs the image alone, as the compose file says, and as the chart says, on a Kubernetes of three machines.
#
#   containers.sh [SCENARIO...]      all by default; the end of scenarios.py names them
#
# ORDERS is the number of start orders (6), and VNODES the size of rings (16): raise it for an optimized binary. With KEEP=1 the
# working directory stays, with all logs. Needs ip, openssl, redis-cli, and what install.sh and confine.sh need.
source "$(dirname "$0")/lib.sh"
readonly HERE=$TOP/node/tests/deploy
"$HERE/install.sh"
work=$(mktemp -d)

clean_up() {
    jobs -p | xargs -r kill 2>/dev/null || true
    wait
    if [[ -n ${KEEP:-} ]]; then echo "kept $work"; else rm -rf "$work"; fi
}

trap clean_up EXIT
cd "$work"
# No proxy or kubeconfig of the caller applies.
setpriv --pdeathsig TERM env -i PATH="$KUBERNETES/bin:$PATH" HOME="$work" TMPDIR="$work" SHOAL="$SHOAL" ORDERS="${ORDERS:-6}" \
    VNODES="${VNODES:-16}" "$HERE/confine.sh" "$(python3 -c 'import sys; print(sys.executable)')" -B "$HERE/scenarios.py" "$@" &
wait $!
