#!/usr/bin/env bash
# Runs the tools of Redis against three real nodes: run.sh [TOOL...]
#
# A TOOL is a script of this folder, without `.py`. One named `..._replay` sends the commands of a tool that has no package; the
# tool itself does not run. The others need Debian's redis-server, redis-tools and prometheus-redis-exporter, and on the PATH
# `redis-shake`, librdb's `rdb-cli`, and `rdb` from `pip install rdbtools`. SHOAL names the command; without it, it is built.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

readonly NODES=3 ZONES=(default) MEMORY=256MiB FIRST=${FIRST:-26900}
[[ $# -gt 0 ]] || set -- redis_cli redis_exporter redisinsight_replay valkey_admin_replay redis_shake rdb_cli rdb_tools cluster_import
if [[ -z ${SHOAL:-} ]]; then
    cargo build --locked --bin shoal
    SHOAL=target/debug/shoal
fi
source benches/lib/cluster.sh
start_nodes --request-timeout 10s

TRY_RESP=$(addresses 0) TRY_GRPC=$(addresses 2) TRY_SPARE=127.0.0.1:$(port "$NODES" 0)
export SHOAL TRY_RESP TRY_GRPC TRY_SPARE
status=0
for tool; do
    if timeout 120 python3 -B "node/tests/tools/$tool.py"; then
        echo "ok      $tool"
    else
        echo "FAILED  $tool"
        status=1
    fi
done
exit "$status"
