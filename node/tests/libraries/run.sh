#!/usr/bin/env bash
# Spring Boot with Lettuce, Jedis, Redisson, go-redis, rueidis and asynq work through kills, freezes and a rolling restart.
# The four examples for gRPC work through a kill, a freeze and two kinds of cut.
#
#   run.sh           in every mode, also on Redis; then eight clients share a lock through twenty faults
#   run.sh --quick   some through Sentinel and some in cluster mode, with one kill and one freeze; the examples with a freeze and a cut
#
# SHOAL names the command, target/debug/shoal by default. After build.sh, faults.py runs a single case.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly HERE=node/tests/libraries

if [[ ${1:-} == --quick ]]; then
    cases=('shoal sentinel --quick --only redisson rueidis asynq' 'shoal cluster --quick --only spring go-redis')
else
    cases=('shoal gateway' {shoal,redis}' '{sentinel,cluster}{,' --lock'})
fi

"$HERE/build.sh"
# The cases mostly wait. So the examples are built meanwhile.
nice -n 19 "$HERE/build.sh" --examples &
trap wait EXIT
printf '%s\n' "${cases[@]}" | xargs -L 1 python3 -B "$HERE/faults.py"
wait $!
python3 -B "$HERE/examples.py"
node/tests/clients/install.sh 'grpc_python reflection' 'grpc_js proto-loader'
python3 -B "$HERE/example_faults.py" "$@"
