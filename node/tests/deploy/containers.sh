#!/usr/bin/env bash
# Runs the image alone, as the compose file says, and as the chart says under a real Kubernetes control plane.
#
#   containers.sh [image] [compose] [orders] [scaling] [restarts]      all by default
#
# ORDERS is the number of start orders (6), JOBS that of scenarios at once (1), VNODES the size of rings (16). Raise the last two
# for an optimized binary. Needs root, buildah, dnsmasq, redis-cli, docker-compose, helm, etcd, kube-apiserver and
# kube-controller-manager.
source "$(dirname "$0")/lib.sh"
isolate "$@"
# For the names of network namespaces.
mount -t tmpfs run /run
package image chart
cd "$work"
python3 -B "$TOP/node/tests/deploy/scenarios.py" "$@"
