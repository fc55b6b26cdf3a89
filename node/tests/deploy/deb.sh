#!/usr/bin/env bash
# The .deb installs in a fresh Debian, serves, keeps its settings over an upgrade, and purges. systemd checks the unit but does
# not run it: the test starts its command as its user. DEBIAN_ROOT keeps the result of debootstrap, which no run changes.
source "$(dirname "$0")/lib.sh"
readonly FRESH=${DEBIAN_ROOT:-$TOP/target/debian-root}
if [[ ! -e $FRESH ]]; then
    debootstrap --variant=minbase "${SUITE:-bookworm}" "$FRESH.partial" >/dev/null
    mv "$FRESH.partial" "$FRESH"
fi
isolate "$@"
package deb
root=$work/root
unit=$root/usr/lib/systemd/system/shoal.service
cp -a "$FRESH" "$root"
mv "$work"/*.deb "$root/shoal.deb"

setting() {
    sed -n "s/^$1=//p" "$unit"
}

# Starts the unit's command, with further flags.
start() {
    # shellcheck disable=SC2046
    chroot --userspec "$(setting User)" "$root" env -i -C "$(setting WorkingDirectory)" $(setting Environment) \
        $(setting ExecStart) --log error "$@" &
    eventually chroot "$root" shoal health live
}

stop() {
    kill $!
    wait $!
}

expect 0 'enable --now' chroot "$root" dpkg --install shoal.deb
[[ -z $(chroot "$root" dpkg --verify shoal) ]] || fail 'the files differ from their checksums'
complaints=$(systemd-analyze verify --root "$root" --man=no --recursive-errors=no "$unit" 2>&1) || fail "$complaints"
[[ -z $complaints ]] || fail "$complaints"
expect 0 'exposure level' systemd-analyze security --offline=yes --threshold=20 "$unit"
expect 0 '--max-memory' man --manpath "$root/usr/share/man" shoal serve

expect 1 'Connection refused' chroot "$root" shoal health
start --bootstrap=false --seed 127.0.0.1:7382,127.0.0.1:7482
expect 1 '"ready":false' chroot "$root" shoal health
stop

sed -i 's/^#snapshot_dir/snapshot_dir/' "$root/etc/shoal/shoal.toml"
start
eventually chroot "$root" shoal health
expect 0 OK redis-cli -p 7379 SET greeting hello
expect 1 '"safe":false' chroot "$root" shoal health safe-to-stop
expect 0 'one node at a time' chroot "$root" dpkg --install shoal.deb
stop
start
eventually chroot "$root" shoal health
expect 0 hello redis-cli -p 7379 GET greeting
stop

expect 0 Purging chroot "$root" dpkg --purge shoal
[[ ! -e $root/var/lib/shoal && ! -e $root/etc/shoal ]] || fail 'purging left files'
echo 'ok: the .deb installs, serves, upgrades and purges'
