#!/usr/bin/env bash
# Runs `cargo check` for Apple silicon on the workspace, with its tests and benchmarks, from Linux. Nothing is linked or run.
#
# It installs its compilers below `target`: Rust with micromamba from conda-forge, and for C, Zig from PyPI, which has the headers of macOS.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly RUST=1.96 ZIG=0.15.2 TRIPLE=aarch64-apple-darwin
readonly OUT=$PWD/target/macos
readonly TOOLS=$OUT/rust-$RUST-zig-$ZIG

install_tools() {
    micromamba create --quiet --yes --prefix "$TOOLS" --override-channels --channel conda-forge "rust=$RUST" "rust-std-$TRIPLE=$RUST"
    python3 -m pip install --quiet --disable-pip-version-check --target "$TOOLS/zig" "ziglang==$ZIG"
}

if [[ ! -x $TOOLS/zig/ziglang/zig ]]; then install_tools; fi
export PATH=$TOOLS/bin:$TOOLS/zig/ziglang:$PATH ZIG_GLOBAL_CACHE_DIR=$OUT/zig-cache
# Zig has names of its own for targets, and refuses the flags for Apple's compiler. It lacks CommonCrypto, which mimalloc uses from macOS 10.15 on.
cat >"$OUT/cc" <<'END'
#!/usr/bin/env bash
kept=()
for word; do [[ $word =~ ^(--target=|-arch$|arm64$|-march=|-gfull$|-mmacosx) ]] || kept+=("$word"); done
exec zig cc -target aarch64-macos -DMAC_OS_X_VERSION_MIN_REQUIRED=101400 "${kept[@]}"
END
chmod +x "$OUT/cc"
CC_aarch64_apple_darwin=$OUT/cc AR_aarch64_apple_darwin='zig ar' \
    cargo check --locked --workspace --all-targets --keep-going --target "$TRIPLE" --target-dir "$OUT"
