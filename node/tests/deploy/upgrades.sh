#!/usr/bin/env bash
# Upgrades of the chart, as values.yaml describes them, under a real control plane. No pod runs. Needs root, Helm 4, etcd, kube-apiserver
# and kube-controller-manager.
source "$(dirname "$0")/lib.sh"
isolate "$@"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
CHART=$DEPLOY/chart python3 -B "$TOP/node/tests/deploy/upgrades.py"
