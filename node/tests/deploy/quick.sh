#!/usr/bin/env bash
# The tarball, the .deb and the chart hold what a node accepts. Needs helm, and installs it if there is micromamba.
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
expect 0 '^ok: member' deb/usr/bin/shoal check-config --config deb/etc/shoal/shoal.toml
tar -xf shoal-*-linux-*.tar.gz --strip-components 1
expect 0 'max.-memory' zcat share/man/man1/shoal-serve.1.gz
# shellcheck disable=SC2016
expect 0 '^--max-memory$' bash -c 'source share/bash-completion/completions/shoal
    COMP_WORDS=(shoal serve --max-m) COMP_CWORD=2; _shoal shoal --max-m serve; echo "${COMPREPLY[@]}"'
expect 0 '^ok: member' env SHOAL_PASSWORD=of-at-least-16-bytes bin/shoal check-config --config "$DEPLOY/image/shoal.toml"
expect 0 "shoal:$version}" cat "$DEPLOY/compose.yaml"
expect 0 "^appVersion: $version$" cat "$DEPLOY/chart/Chart.yaml"

render() {
    helm template cache "shoal-$version.tgz" --kube-version 1.30.0 "$@"
}

# Checks the settings of a pod, with the rendered Secret as its files.
check_pod() {
    local address=$1 key flags
    render "${@:2}" >manifests
    for key in secret password tokens; do sed -n "s/^  $key: //p" manifests | base64 -d >"$key"; done
    mapfile -t flags < <(sed -n "/--zone-label/d; s/\$(POD_IP)/$address/; s/\$(POD_NAME)/pod-0/; s|/run/shoal/credentials/||
        s/^ *- \"\(--.*\)\"$/\1/p" manifests)
    bin/shoal check-config "${flags[@]}"
}

everything=(--set 'monitoring.serviceMonitor=true,monitoring.alerts=true,monitoring.dashboard=true,monitoring.labels.a=b,tlsSecret=tls')
expect 0 ' 0 chart.* failed' helm lint --strict "shoal-$version.tgz" "${everything[@]}"
expect 0 'alert: ShoalNodeNotReady' render "${everything[@]}"
expect 0 'shoal.json: .*shoal_requests_total' render "${everything[@]}"
expect 0 'default \(write\), metrics \(read\)' check_pod 10.0.0.1
expect 0 '^max_memory +100000000 ' check_pod fd00::1 --values - <<<'{ipv6: true, settings: {max_memory: 100000000}}'
expect 1 'at least owners' render --set replicas=2
expect 1 'replicaCount' render --set replicaCount=5
expect 2 'a pod of a StatefulSet' env -i bin/shoal serve --pod cache
expect 2 'needs the variable KUBERNETES_SERVICE_HOST' env -i bin/shoal serve --pod cache-0
echo 'ok: tarball, .deb and chart'
