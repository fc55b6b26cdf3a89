#!/usr/bin/env bash
# The tarball, the .deb and the chart hold what a node accepts. Needs curl, openssl and helm, and installs helm if there is
# micromamba.
source "$(dirname "$0")/lib.sh"
if ! command -v helm >/dev/null && command -v micromamba >/dev/null; then
    micromamba create --quiet --yes --prefix "$TOP/target/deploy" --channel conda-forge kubernetes-helm
fi
package tar deb chart
cd "$work"
version=$("$SHOAL" --version | cut -d ' ' -f 2)

expect 0 'deb: OK' sha256sum --check SHA256SUMS
dpkg-deb --raw-extract shoal_*.deb deb
expect 0 '^Depends: libc6 \(>= 2\.[0-9]+\)' cat deb/DEBIAN/control
expect 0 'safe-to-stop --http' cat deb/DEBIAN/postinst
expect 0 '^ok: member' deb/usr/bin/shoal check-config --config deb/etc/shoal/shoal.toml
tar -xf shoal-*-linux-*.tar.gz --strip-components 1
expect 0 'max.-memory' zcat share/man/man1/shoal-serve.1.gz
# shellcheck disable=SC2016
expect 0 '^--max-memory$' bash -c 'source share/bash-completion/completions/shoal
    COMP_WORDS=(shoal serve --max-m) COMP_CWORD=2; _shoal shoal --max-m serve; echo "${COMPREPLY[@]}"'
expect 0 '^ok: member' env SHOAL_PASSWORD=of-at-least-16-bytes bin/shoal check-config --config "$DEPLOY/image/shoal.toml"
expect 0 "shoal:$version}" cat "$DEPLOY/compose.yaml"
expect 0 "^appVersion: $version$" cat "$DEPLOY/chart/Chart.yaml"

# The paths that earlier manuals name are links.
expect 0 'alert: ShoalNodeNotReady' helm template "$TOP/docs/deploy/chart" --kube-version 1.30.0 --set monitoring.alerts=true
expect 0 ' 0 chart.* failed' helm lint --strict "$TOP/docs/deploy/chart"
expect 0 "shoal-$version.tgz" env OUT=linked "$TOP/docs/deploy/package.sh" chart
for file in deploy/{compose.yaml,shoal.service} grafana/{shoal.json,alerts.yml}; do
    cmp "$TOP/docs/$file" "$DEPLOY/${file#deploy/}"
done
# A stand-in for cargo fails at once. A script that calls it has found its library.
install -D /dev/stdin stand-in/cargo <<<$'#!/bin/sh\necho "cargo in $PWD"; exit 9'
for tool in chromium redis-benchmark; do ln -s cargo "stand-in/$tool"; done
for script in kill page; do
    expect 9 "^cargo in $TOP$" env -u SHOAL PATH="$work/stand-in:$PATH" "$TOP/docs/images/$script.sh"
done

render() {
    helm template cache "shoal-$version.tgz" --kube-version 1.30.0 "$@"
}

# Renders the chart, and prints the flags of a pod with this address. The keys of the rendered Secret become its files.
pod_flags() {
    local address=$1 key
    render "${@:2}" >manifests
    for key in secret password tokens metrics-token; do sed -n "s/^  $key: //p" manifests | base64 -d >"$key"; done
    sed -n "/--zone-label/d; s/\$(POD_IP)/$address/; s/\$(POD_NAME)/pod-0/; s|/run/shoal/[a-z]*/||
        s/^ *- \"\(--.*\)\"$/\1/p" manifests
}

check_pod() {
    local flags
    mapfile -t flags < <(pod_flags "$@")
    bin/shoal check-config "${flags[@]}"
}

# Runs a command with the variables of the rendered pod, as `kubectl exec` and probes do.
in_pod() {
    local variables
    mapfile -t variables < <(sed -n 's|/run/shoal/tls/||; s/"//g; s/^ *- { name: \(SHOAL_[A-Z_]*\), value: \(.*\) }$/\1=\2/p' manifests)
    env -i PATH="$work/bin" SHOAL_TOKEN="$(<password)" "${variables[@]}" "$@"
}

# Runs the command of a probe against the pod at $host.
probe() {
    local command
    read -ra command < <(sed -n "/$1:/{n; s/.*command: \[\(.*\)\] }/\1/; s/[,\"]//g; s/127.0.0.1/$host/p}" manifests)
    in_pod "${command[@]}"
}

# Gets the metrics of the pod at $host, with the files and the name that the ServiceMonitor has.
scrape() {
    field() { sed -n "s/^ *$1: \(.* key: \)\{0,1\}\([^ ]*\)[ }]*$/\2/p" manifests; }
    curl --silent --show-error --noproxy '*' --cacert "$(field ca)" --cert "$(field cert)" --key "$(field keySecret)" \
        --oauth2-bearer "$(<metrics-token)" --resolve "$(field serverName):7380:$host" "https://$(field serverName):7380/metrics"
}

certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" \
        "${@:2}" 2>/dev/null
}

# Runs the command of the backup pod against the pod at $host.
check_backup_pod() {
    local arguments
    mapfile -t arguments < <(render --set backup.every=1h --show-only templates/backup.yaml |
        sed -n "/args:/,/env:/{s|/backups|backups|; s/--node=.*/--node=$host:7381/; s/^ *- //p}")
    mkdir backups
    in_pod "$BASH" -c 'echo $$ >backup.pid; exec shoal "$@"' shoal "${arguments[@]}" &>backup.log &
    eventually compgen -G 'backups/*.rdb'
    kill "$(<backup.pid)"
    expect 0 '^backups/shoal-.*rdb ' in_pod shoal backup backups --list
    # The pod has no directory for temporary files.
    expect 0 '"keys": *1' in_pod TMPDIR=/none shoal restore backups/*.rdb --json --node "$host:7381"
}

# One pod that demands certificates, on an address of the loopback network. It founds a cluster by itself.
check_client_certificates() {
    local host=127.73.$((RANDOM % 256)).$((RANDOM % 254 + 1)) flags
    certificate ca
    certificate tls -CA ca.crt -CAkey ca.key -addext subjectAltName=DNS:cache-shoal.default.svc -addext basicConstraints=CA:false
    mapfile -t flags < <(pod_flags "$host" --namespace default --set tlsSecret=tls,monitoring.serviceMonitor=true,owners=1 \
        --set settings.tls_client_ca_file=/run/shoal/tls/ca.crt,settings.request_timeout=30s,settings.vnodes=16 |
        sed "/^--seed=/d; /^--first-members=/d; s/0\.0\.0\.0/$host/")
    in_pod "$BASH" -c 'echo $$ >pid; exec shoal serve --bootstrap --state-dir state "$@"' shoal "${flags[@]}" 2>log &
    local node=$!
    trap 'kill "$(<pid)" || true; rm -rf "$work"' EXIT
    eventually probe startupProbe
    eventually probe readinessProbe
    probe livenessProbe >/dev/null
    expect 1 'cannot get' bin/shoal health live --http "$host:7380" --tls-ca ca.crt --tls-name cache-shoal.default.svc
    expect 0 '^shoal_ready 1' scrape
    expect 0 'pod-0' in_pod shoal status --node "$host:7381"
    in_pod shoal set kept value --node "$host:7381" >/dev/null
    in_pod shoal backup - --node "$host:7381" >backup.rdb 2>/dev/null
    expect 0 '"keys": *1' in_pod shoal restore - --json --node "$host:7381" < <(cat backup.rdb)
    check_backup_pod
    kill "$(<pid)"
    trap 'rm -rf "$work"' EXIT
    wait "$node" || fail "the pod does not stop cleanly: $(<log)"
    if grep SHOAL_TLS log; then fail "the node warns of the pod's variables"; fi
}

everything=(--set 'monitoring.serviceMonitor=true,monitoring.alerts=true,monitoring.dashboard=true,monitoring.labels.a=b,tlsSecret=tls')
expect 0 ' 0 chart.* failed' helm lint --strict "shoal-$version.tgz" "${everything[@]}"
expect 0 'alert: ShoalNodeNotReady' render "${everything[@]}"
expect 0 'shoal.json: .*shoal_requests_total' render "${everything[@]}"
if render | grep trafficDistribution; then fail 'the clients of a zone may have only one pod'; fi
expect 0 'trafficDistribution: PreferSameZone' render --set trafficDistribution=PreferSameZone
# Both Services and the pod name each port of clients.
render --set sentinel=true,settings.memcached=0.0.0.0:11211 >manifests
for port in 7379 7380 7381 17379 26379 27379 11211; do
    expect 0 '^3$' grep -cE "name: [a-z]+, (port|containerPort): ${port}[, ]" manifests
done
# The cluster port is a variable, never a flag, at which an older image would stop.
expect 0 '^cluster_port +17379 ' in_pod shoal check-config --bootstrap
for setting in cluster_port=7379 cluster-port=7000; do
    render --set "settings.$setting" >manifests
    expect 0 "^cluster_port +${setting#*=} " in_pod shoal check-config --bootstrap
    expect 0 '^3$' grep -cE "(port|containerPort): ${setting#*=}[, ]" manifests
    expect 1 '^0$' grep -cE -e '--cluster-port|17379' manifests
done
if render --set settings.cluster_port= | grep -iE 'cluster.port|name: cluster,'; then fail 'the cluster port stays open'; fi
expect 0 'terminationGracePeriodSeconds: 600$' render --set storage.size=100G
expect 0 'terminationGracePeriodSeconds: 600$' render --set storage.snapshots=true
expect 0 'terminationGracePeriodSeconds: 4120$' render --set storage.snapshots=true,storage.size=100G
expect 0 'failureThreshold: 10996$' render --set storage.snapshots=true,storage.size=0.5Ti
expect 0 'name: grpc, port: 7381, appProtocol: tcp' render
expect 0 'name: http, port: 7380, appProtocol: https' render "${everything[@]}"
expect 0 'default \(write\), metrics \(read\)' check_pod 10.0.0.1
expect 0 '^max_memory +100000000 ' check_pod fd00::1 --values - <<<'{ipv6: true, settings: {max_memory: 100000000}}'
expect 0 'image: "shoal:20261226"' render --values - <<<'image: {tag: 20261226}'
expect 0 'image: "shoal:20261226"' render --set image.tag=20261226
expect 0 "image: \"shoal:$version\"" render
expect 1 'tag' render --values - <<<'image: {tag: 12345678901234567890}'
expect 0 'name: temporary, mountPath: /tmp' render
expect 0 'name: temporary, emptyDir' render
expect 0 '^sentinel +0.0.0.0:26379 ' check_pod 10.0.0.1 --set sentinel=true
expect 0 'name: standalone, port: 27379' render --set sentinel=true
expect 0 'threads=4' render
expect 0 'threads=6' render --set resources.requests.cpu=2600m
expect 0 'flash-size=92100MiB' render --set flash.gibibytes=100
expect 0 '^flash_size +724MiB ' check_pod 10.0.0.1 --set flash.gibibytes=1
expect 0 '^compression +(off|false) ' check_pod 10.0.0.1 --values - <<<'settings: {compression: off}'
expect 0 '"--regions=ap=c:3,us=a:1,us=b:2"' render --values - <<<'settings: {regions: {us: ["a:1", "b:2"], ap: "c:3"}}'
expect 0 'storage: 100Gi' render --values - <<<'flash: {gibibytes: 100, className: local}'
expect 0 'httpGet: .*scheme: HTTPS' render --set tlsSecret=tls
expect 0 'health, ready, "--http=\[::1\]:7380"' render --set tlsSecret=tls,ipv6=true,settings.tls-client-ca-file=ca.crt
expect 0 'keySecret: \{ name: "mine"' render "${everything[@]}" --set settings.tls_client_ca_file=ca.crt,monitoring.clientSecret=mine
expect 1 'TLS needs tlsSecret' render --set settings.tls_client_ca_file=ca.crt
check_client_certificates
expect 1 'at least owners' render --set replicas=2
expect 1 'replicaCount' render --set replicaCount=5
expect 2 'a pod of a StatefulSet' env -i bin/shoal serve --pod cache
expect 2 'needs the variable KUBERNETES_SERVICE_HOST' env -i bin/shoal serve --pod cache-0
echo 'ok: tarball, .deb and chart'
