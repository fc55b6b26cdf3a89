#!/usr/bin/env bash
# Runs job queues, unchanged, on a single-slot database of three real nodes, and fails if a job is lost.
#
#   queues.sh [--quick | QUEUE...]      celery, rq, bullmq, sidekiq; --quick is bullmq
#
# JOBS       jobs for each queue; 200 by default
# KILL       nodes that get SIGKILL in turn and come back empty, such as "1 2 0". Programs connect to node 0.
# REDELIVER  the value of redeliver_pops; true with KILL, and else false
# ASYNC      sets all levels to ONE. Programs then connect to the leader, as they would through Sentinel.
# SHOAL      the command; without it, it is built
# REFERENCE  a redis-server or valkey-server that takes the place of the cluster
# REPLICAS   its replicas; none by default
# WAIT       programs connect through wait_proxy.py, which waits for so many of them. Give the cluster 0.
#
# Without KILL a job must also run only once. Libraries and logs are below target/frameworks.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly HERE=$PWD/node/tests/frameworks OUT=$PWD/target/frameworks
readonly NODES=3 ZONES=(default) MEMORY=256MiB FIRST=26000 JOBS=${JOBS:-200}
# How many seconds may pass without a finished job. BullMQ takes up to a minute to find a stalled one.
readonly PATIENCE=90

case ${1:-} in
    --quick) queues=(bullmq) ;;
    '') queues=(celery rq bullmq sidekiq) ;;
    *) queues=("$@") ;;
esac
read -ra victims <<<"${KILL:-}"
if [[ -n ${KILL:-} ]]; then readonly REDELIVER=${REDELIVER:-true}; else readonly REDELIVER=${REDELIVER:-false}; fi

if [[ -z ${HAS_OWN_NETWORK:-} ]]; then
    "$HERE/install.sh" "${queues[@]}"
    if [[ -z ${SHOAL:-}${REFERENCE:-} ]]; then CARGO_TARGET_DIR=target cargo build --locked --bin shoal; fi
    if unshare -n true 2>/dev/null; then way=-n; else way=-rn; fi
    HAS_OWN_NETWORK=1 SHOAL=${SHOAL:-target/debug/shoal} exec unshare "$way" "$HERE/queues.sh" "$@"
fi
ip link set lo up
source benches/lib/cluster.sh
source benches/lib/redis.sh
export URL=redis://127.0.0.1:$FIRST DONE=$WORK/done NODE_PATH=$OUT/node_modules PYTHONPYCACHEPREFIX=$OUT/bytecode

serve() {
    start_node "$1" --single-slot-databases 0 --eviction-policy volatile-lru --redeliver-pops="$REDELIVER"
}

program() {
    case $1 in
        celery | rq) "$OUT/venv/bin/python" "$HERE/queues/$1_app.py" "${@:2}" ;;
        bullmq) node "$HERE/queues/$1_app.js" "${@:2}" ;;
        sidekiq) ruby "$HERE/queues/$1_app.rb" "${@:2}" ;;
        *) fail "there is no queue $1" ;;
    esac &>>"$OUT/$1.log" </dev/null
}

finished() {
    sort -u "$DONE" | wc -l
}

# Waits until so many jobs have finished, or none does any more.
await() {
    local count last=-1 since
    while count=$(finished) && ((count < $1)); do
        if ((count > last)); then last=$count since=$SECONDS; fi
        if ((SECONDS - since > PATIENCE)); then return 1; fi
        sleep 0.2
    done
}

run() {
    local name=$1 turn=0 victim began before worker producer runs
    redis-cli -p "$FIRST" FLUSHALL >/dev/null
    truncate -s 0 "$DONE" "$OUT/$name.log"
    # The workers of Celery and RQ may end with their connection.
    while program "$name" work || true; do sleep 1; done &
    worker=$!
    program "$name" produce "$JOBS" &
    producer=$!
    started[servers]=$worker started[servers + 1]=$producer
    await 1 || fail "$name runs no job: $(tail -n 20 "$OUT/$name.log")"
    began=$(date +%s%3N) before=$(ticks "${started[@]:0:servers}")
    for victim in "${victims[@]}"; do
        await $((JOBS * ++turn / (${#victims[@]} + 1))) || break
        end "${started[victim]}"
        sleep 1
        serve "$victim"
        ready "$victim"
    done
    await "$JOBS" || fail "$name has run $(finished) of $JOBS jobs: $(tail -n 20 "$OUT/$name.log")"
    runs=$(wc -l <"$DONE")
    printf '%-8s %d jobs in %d runs, %d a second' "$name" "$JOBS" "$runs" $((1000 * JOBS / ($(date +%s%3N) - began + 1)))
    if [[ -z ${KILL:-} ]]; then echo ", servers $((10 * ($(ticks "${started[@]:0:servers}") - before))) ms"; else echo; fi
    wait "$producer" || fail "the producer of $name has failed: $(tail -n 20 "$OUT/$name.log")"
    [[ -n ${KILL:-} || $runs -eq $JOBS ]] || fail "$name has run jobs twice"
    end "$worker"
}

if [[ -n ${REFERENCE:-} ]]; then
    servers=$((1 + ${REPLICAS:-0}))
    PEER=$REFERENCE REDIS=$FIRST replicated "${REPLICAS:-0}"
else
    servers=$NODES
    for ((i = 0; i < NODES; i++)); do serve "$i"; done
    for ((i = 0; i < NODES; i++)); do ready "$i"; done
    if [[ -n ${ASYNC:-} ]]; then
        "$SHOAL" level set --database 0 --async --node "127.0.0.1:$((FIRST + 2))" >/dev/null
        slot=$(redis-cli -p "$FIRST" CLUSTER KEYSLOT any)
        port=$(redis-cli -p "$FIRST" --json CLUSTER SLOTS |
            python3 -c "import json, sys; print(next(it[2][1] for it in json.load(sys.stdin) if it[0] <= $slot <= it[1]))")
        URL=redis://127.0.0.1:$port
    fi
fi
if [[ -n ${WAIT:-} ]]; then
    python3 "$HERE/wait_proxy.py" $((FIRST - 1)) "$FIRST" "$WAIT" 2>"$OUT/proxy.log" &
    started[servers + 2]=$! URL=redis://127.0.0.1:$((FIRST - 1))
    deadline=$((SECONDS + 30))
    until redis-cli -u "$URL" PING &>/dev/null; do
        ((SECONDS < deadline)) || fail "the proxy does not answer: $(tail -n 3 "$OUT/proxy.log")"
        sleep 0.1
    done
fi
for name in "${queues[@]}"; do run "$name"; done
