#!/usr/bin/env bash
# A machine of kubernetes.py, which runs it in confine.sh and writes its settings into the directory NAME.
#
#   machine.sh NAME ADDRESS GATEWAY
set -euo pipefail
[[ $PPID -eq 1 && $(ip -oneline link | wc -l) -eq 1 ]] || { echo "error: $0 runs only in confine.sh" >&2 && exit 1; }
readonly NAME=$1 ADDRESS=$2 GATEWAY=$3
# The namespace that has the bridge.
readonly NETWORK=$PWD/network

cd "$NAME"
hostname "$NAME"
ip link add eth0 up type veth peer name "$NAME" netns "$NETWORK"
nsenter --net="$NETWORK" ip link set "$NAME" up master machines
ip address add "$ADDRESS/24" dev eth0
ip route add default via "$GATEWAY"
echo 1 >/proc/sys/net/ipv4/ip_forward
mount --make-rshared /

containerd --config containerd.toml &>containerd.log &
until ctr --address containerd.sock version &>/dev/null; do sleep 0.2; done
for image in ../*.image; do ctr --address containerd.sock --namespace k8s.io images import "$image"; done
kubelet --config kubelet.json --kubeconfig ../kubeconfig --node-ip "$ADDRESS" &>kubelet.log &
kube-proxy --config proxy.json &>proxy.log &
wait -n
