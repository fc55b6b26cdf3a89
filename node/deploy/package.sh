#!/usr/bin/env bash
# Makes the packages and their SHA256SUMS.
#
#   node/deploy/package.sh [--target TRIPLE] [tar] [deb] [image] [chart]      all four by default
#
# SHOAL        the binary to package; by default the profile dist is built
# SHOAL_HOST   with --target, a binary for this machine, which writes man pages and completions; by default it is built
# OUT          where the packages go; target/packages by default
# COMPRESSION  level of gzip, 1 to 9
# MAINTAINER   name and address in the .deb
#
# The .deb needs dpkg-deb, the image buildah, the chart helm. --target aarch64-unknown-linux-gnu needs that target of Rust and
# gcc-aarch64-linux-gnu; it is untried. The binary needs the glibc that it was built with, or a later one.
set -euo pipefail
umask 022
HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
TOP=$(realpath "$HERE/../..")
OUT=$(realpath -m "${OUT:-$TOP/target/packages}")
readonly HERE TOP OUT COMPRESSION=${COMPRESSION:-9} MAINTAINER=${MAINTAINER:-Shoal maintainers <shoal@example.invalid>}

fail() {
    echo "error: $*" >&2
    exit 2
}

need() {
    command -v "$1" >/dev/null || fail "$1 is not installed"
}

# Builds the command and prints its path.
build() {
    (cd "$TOP" && cargo build --locked --bin shoal --message-format json-render-diagnostics "$@") |
        sed -n 's/.*"executable":"\([^"]*\)".*/\1/p'
}

# The files that go below /usr or /usr/local.
stage() {
    local share=$files/share
    mkdir -p "$files/bin" "$share"/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d,doc/shoal}
    "${cross}strip" -o "$files/bin/shoal" "$SHOAL"
    chmod 755 "$files/bin/shoal"
    "$SHOAL_HOST" man "$share/man/man1"
    gzip -9n "$share"/man/man1/*
    "$SHOAL_HOST" completions bash >"$share/bash-completion/completions/shoal"
    "$SHOAL_HOST" completions zsh >"$share/zsh/site-functions/_shoal"
    "$SHOAL_HOST" completions fish >"$share/fish/vendor_completions.d/shoal.fish"
    install -m 644 "$TOP/LICENSE" "$share/doc/shoal/copyright"
    install -m 644 "$TOP/docs/shoal.toml" "$HERE"/grafana/* "$share/doc/shoal"
}

make_tar() {
    local name=shoal-$version-linux-$architecture
    cp -al "$files" "$work/$name"
    mkdir -p "$work/$name/lib/systemd/system"
    sed 's|/usr/bin/shoal|/usr/local/bin/shoal|' "$HERE/shoal.service" >"$work/$name/lib/systemd/system/shoal.service"
    tar -C "$work" --sort=name --owner=0 --group=0 -c "$name" | gzip "-n$COMPRESSION" >"$OUT/$name.tar.gz"
}

make_deb() {
    local root=$work/deb glibc
    install -D -m 755 -t "$root/DEBIAN" "$HERE"/debian/{postinst,prerm,postrm}
    install -D -m 644 -t "$root/etc/shoal" "$HERE/debian/shoal.toml"
    cp -al "$files" "$root/usr"
    mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
    install -D -m 644 -t "$root/usr/lib/systemd/system" "$HERE/shoal.service"
    echo /etc/shoal/shoal.toml >"$root/DEBIAN/conffiles"
    (cd "$root" && find usr -type f -exec md5sum {} + | sort -k 2 >DEBIAN/md5sums)
    glibc=$(readelf --version-info "$files/bin/shoal" | sed -n 's/.*GLIBC_\([0-9][0-9.]*\).*/\1/p' | sort -V | tail -n 1)
    cat >"$root/DEBIAN/control" <<END
Package: shoal
Version: ${version/-/\~}
Architecture: $architecture
Maintainer: $MAINTAINER
Installed-Size: $(du -sk "$root" | cut -f 1)
Depends: ${glibc:+libc6 (>= $glibc), libgcc-s1, }passwd
Suggests: redis-tools
Section: database
Priority: optional
Description: leaderless distributed in-memory cache
 Shoal replicates keys over a cluster of equal nodes and serves Redis,
 memcached, gRPC and HTTP clients.
END
    dpkg-deb --root-owner-group -Zgzip "-z$COMPRESSION" --build "$root" "$OUT" >/dev/null
}

# Copies the shared libraries of a file, and theirs, from the linker's search path into a directory.
copy_libraries() {
    local name
    for name in $(readelf --dynamic "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p') "${@:3}"; do
        [[ -e $2/$name ]] && continue
        install -D "$("${cross}gcc" "-print-file-name=$name")" "$2/$name"
        copy_libraries "$2/$name" "$2"
    done
}

make_image() {
    local root=$work/image/root loader package
    local buildah=(buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs)
    install -D -t "$root/usr/bin" "$files/bin/shoal"
    install -D -m 644 -t "$root/etc/shoal" "$HERE/image/shoal.toml"
    install -D -m 644 -t "$root/usr/share/doc/shoal" "$files/share/doc/shoal/copyright"
    loader=$(readelf --program-headers "$files/bin/shoal" | sed -n 's/.*interpreter: \(.*\)\]/\1/p')
    if [[ -n $loader ]]; then
        # Before 2.34, glibc loads its resolvers at run time.
        copy_libraries "$files/bin/shoal" "$root/lib" "${loader##*/}" libnss_dns.so.2 libnss_files.so.2
        ln -s lib "$root/lib64"
        for package in /usr/share/doc/{libc6,libgcc-s1}; do
            if [[ -e $package/copyright ]]; then install -D -m 644 -t "$root$package" "$package/copyright"; fi
        done
    fi
    echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
    echo 'shoal:x:65532:65532::/var/lib/shoal:' >"$root/etc/passwd"
    echo 'shoal:x:65532:' >"$root/etc/group"
    mkdir -p "$root/var/lib" "$work/image/state/shoal"
    mkdir -m 1777 "$root/tmp"
    # Only Docker's variant of the format has a health check. Every OCI runtime reads it.
    "${buildah[@]}" bud --quiet --isolation chroot --format docker --arch "$architecture" --file "$HERE/image/Containerfile" \
        --label "org.opencontainers.image.version=$version" --tag localhost/shoal "$work/image" >/dev/null
    "${buildah[@]}" push --quiet localhost/shoal "docker-archive:$work/image.tar:shoal:$version"
    "${buildah[@]}" rmi localhost/shoal >/dev/null
    gzip "-n$COMPRESSION" <"$work/image.tar" >"$OUT/shoal-$version-image-$architecture.tar.gz"
}

make_chart() {
    helm package "$HERE/chart" --version "$version" --app-version "$version" --destination "$OUT" >/dev/null
}

target='' kinds=()
while [[ $# -gt 0 ]]; do
    case $1 in
        --target) target=${2:?--target needs a triple} && shift ;;
        --target=*) target=${1#*=} ;;
        tar | deb | image | chart) kinds+=("$1") ;;
        *) fail "usage: package.sh [--target TRIPLE] [tar] [deb] [image] [chart]" ;;
    esac
    shift
done
[[ ${#kinds[@]} -gt 0 ]] || kinds=(tar deb image chart)
declare -A tools=([tar]=tar [deb]=dpkg-deb [image]=buildah [chart]=helm)
for kind in "${kinds[@]}"; do need "${tools[$kind]}"; done

machine=${target:-$(uname -m)} && machine=${machine%%-*}
case $machine in
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) fail "there are no packages for $machine: use x86_64-unknown-linux-gnu or aarch64-unknown-linux-gnu" ;;
esac
cross='' options=(--profile dist ${target:+--target "$target"})
if [[ $machine != "$(uname -m)" ]]; then
    cross=$machine-linux-gnu-
    need "${cross}gcc"
    options+=(--config "target.$target.linker='${cross}gcc'")
    SHOAL_HOST=${SHOAL_HOST:-$(build)}
fi
SHOAL=${SHOAL:-$(build "${options[@]}")}
SHOAL_HOST=$(realpath -e "${SHOAL_HOST:-$SHOAL}")
version=$("$SHOAL_HOST" --version | cut -d ' ' -f 2)

export LC_ALL=C
work=$(mktemp -d) && files=$work/files
trap 'rm -rf "$work"' EXIT
mkdir -p "$OUT"
stage
for kind in "${kinds[@]}"; do "make_$kind"; done
cd "$OUT"
sha256sum shoal[-_]* | tee SHA256SUMS
