#!/usr/bin/env bash
# Installs the programs of containers.sh below target/kubernetes, from conda-forge and Debian. Needs micromamba and apt-get.
source "$(dirname "$0")/lib.sh"
readonly CONDA=(kubernetes-{server,node,client}'=1.34' 'kubernetes-helm=4' etcd coredns buildah runc cni-plugins docker-compose)
readonly DEBIAN=(containerd catatonit netavark nftables libnftables1 libnftnl11 libjansson4 libedit2)
readonly WANTED="${CONDA[*]} ${DEBIAN[*]}"

if [[ -f $KUBERNETES/installed && $(<"$KUBERNETES/installed") == "$WANTED" ]]; then exit; fi
for tool in micromamba apt-get; do command -v $tool >/dev/null || fail "$tool is not installed"; done
rm -rf "$KUBERNETES"
micromamba create --quiet --yes --prefix "$KUBERNETES" --override-channels --channel conda-forge "${CONDA[@]}"

mkdir -p "$KUBERNETES/apt/lists/partial"
cd "$KUBERNETES/apt"
apt=(apt-get -qq -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD" -o "APT::Sandbox::User=$(id -un)")
"${apt[@]}" update
"${apt[@]}" download "${DEBIAN[@]}"
for file in *.deb; do dpkg-deb --extract "$file" ../debian; done
cd ..
rm -r apt
ln -sr debian/usr/bin/* bin
install /dev/stdin bin/nft <<END
#!/bin/sh
LD_LIBRARY_PATH='$PWD/debian/usr/lib/$(uname -m)-linux-gnu' exec '$PWD/debian/usr/sbin/nft' "\$@"
END
echo "$WANTED" >installed
