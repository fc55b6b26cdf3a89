# Redis beside a cluster of real processes, for the scripts that compare the two. Sourced after cluster.sh, with REDIS set to a
# port: a cluster takes the six above it.
# shellcheck shell=bash disable=SC2154 # cluster.sh sets `server`.

redis() {
    local port=$1
    shift
    "${server[@]}" "${PEER:-redis-server}" --port "$port" --save '' --appendonly no --dir "$WORK" "$@" >>"$WORK/redis.log" &
    started+=($!)
    until redis-cli -p "$port" PING &>/dev/null; do
        kill -0 "${started[-1]}" 2>/dev/null || fail "$(tail -n 3 "$WORK/redis.log")"
        sleep 0.1
    done
}

# A primary with so many replicas, on the ports above its own.
replicated() {
    local i deadline=$((SECONDS + 60))
    redis "$REDIS" --repl-diskless-sync-delay 0
    for ((i = 1; i <= $1; i++)); do redis $((REDIS + i)) --replicaof 127.0.0.1 "$REDIS" --dbfilename "$i.rdb"; done
    until [[ $(redis-cli -p "$REDIS" INFO replication | grep -c state=online) == "$1" ]]; do
        ((SECONDS < deadline)) || fail "the replicas have not connected: $(tail -n 3 "$WORK/redis.log")"
        sleep 0.2
    done
}

# Three masters with a replica each; arguments are more of each of them.
# shellcheck disable=SC2120
redis_cluster() {
    local i all=()
    for ((i = 1; i <= 6; i++)); do
        redis $((REDIS + i)) --cluster-enabled yes --cluster-config-file "nodes-$i.conf" --dbfilename "$i.rdb" "$@"
        all+=("127.0.0.1:$((REDIS + i))")
    done
    redis-cli --cluster create "${all[@]}" --cluster-replicas 1 --cluster-yes >"$WORK/create"
    until redis-cli -p $((REDIS + 1)) CLUSTER INFO | grep -q cluster_state:ok; do sleep 0.2; done
}

# Processor time of these processes, in ticks of 10 ms.
ticks() {
    local pid sum=0 stat fields
    for pid; do
        stat=$(<"/proc/$pid/stat")
        read -ra fields <<<"${stat##*) }"
        sum=$((sum + fields[11] + fields[12]))
    done
    echo "$sum"
}

# Resident memory of a process, in bytes.
resident() {
    awk '/^VmRSS/ { printf "%.0f", $2 * 1024 }' "/proc/$1/status"
}
