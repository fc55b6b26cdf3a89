#!/usr/bin/env bash
# Compares the public API of the published crates with the last release, and fails for a change that breaks a user.
# `.ci/run` leaves it out, because `cargo install cargo-semver-checks` alone takes ten minutes.
#
# After a release, set RELEASED and run `.ci/semver.sh --pin`. That writes `node/tests/released/api/`, which every `cargo test`
# compiles. It holds what this comparison cannot: the types in signatures, and the fields of structs that users fill in.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly RELEASED=c36f59f
readonly CRATES=(proto membership client node models sim)
# docs/CHANGELOG.md announces that enums, results and generated messages of these crates gain variants and fields.
readonly GROWING_CRATES='proto|node'
readonly GROWTH='enum_variant_added|enum_struct_variant_field_added|constructible_struct_adds_field'
readonly OUT=${SHOAL_SEMVER_DIR:-$PWD/target/semver}

# cargo-semver-checks does not follow a re-export into another crate. So each crate below `node/` becomes a private module of the node.
fold_inner_crates() {
    local manifest folder package module pair folded=()
    for manifest in node/*/Cargo.toml; do
        folder=${manifest%/*}
        package=$(sed -n '0,/^name/s/^name = "\(.*\)"/\1/p' "$manifest")
        module=${package//-/_}
        # Optional crates serve only the command.
        grep "^${package}[ .]" node/Cargo.toml | grep -qv optional || continue
        find "$folder/src" -name '*.rs' -exec sed -i "s/\bcrate::/$module::/g" {} +
        folded+=("$folder:$module")
        # A table of its own for its dependencies, under a condition that always holds.
        printf '\n[target."cfg(not(%s))".dependencies]\n' "$module" >>node/Cargo.toml
        sed -n '/^\[\(.*\.\)\?dependencies\]/,/^$/{/^[a-z]/p}' "$manifest" >>node/Cargo.toml
        sed -i "/^${package}[ .]/d" node/Cargo.toml node/*/Cargo.toml
    done
    # Only now, since one of these crates may use another.
    for pair in "${folded[@]}"; do
        folder=${pair%:*} module=${pair#*:}
        find node/src node/*/src -name '*.rs' -exec sed -i "s/\b$module\b/crate::$module/g" {} +
        printf '#[path = "../../%s/src/lib.rs"]\nmod %s;\n' "$folder" "$module" >>node/src/lib.rs
    done
}

# Writes rustdoc's JSON of the sources in the archive on standard input to the folder $1.
document() (
    rm -rf "$OUT/source" "$1"
    mkdir -p "$OUT/source"
    cd "$OUT/source"
    tar --extract --touch
    fold_inner_crates
    # Only rustdoc gets the switch for unstable options: build scripts watch it, and would run again.
    printf '#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n' >"$OUT/rustdoc"
    chmod +x "$OUT/rustdoc"
    RUSTDOC=$OUT/rustdoc CARGO_INCREMENTAL=0 \
        RUSTDOCFLAGS='-Z unstable-options --output-format json --document-private-items --document-hidden-items --cap-lints allow' \
        cargo doc --quiet --no-deps --lib --target-dir "$OUT/build" "${CRATES[@]/#/--package=shoal-}"
    cp -r "$OUT/build/doc" "$1"
)

# Prints the findings for one crate, and fails for any but the announced growth.
compare() {
    local report=$OUT/$1.txt breaks
    echo "=== shoal-$1"
    # `minor` allows additions and nothing else, whatever the version numbers say.
    if cargo semver-checks --release-type minor --color never \
        --baseline-rustdoc "$released/shoal_$1.json" --current-rustdoc "$OUT/current/shoal_$1.json" 2>&1 | tee "$report"; then
        return
    fi
    # Without a finding, the tool itself has failed.
    breaks=$(grep '^--- failure ' "$report") || return 1
    [[ $1 =~ ^($GROWING_CRATES)$ ]] && ! grep -qvE "^--- failure ($GROWTH):" <<<"$breaks" && echo 'Only announced growth.'
}

released=$OUT/$RELEASED-$(rustc --version | cut -d ' ' -f 2)
if [[ ! -d $released ]]; then git archive "$RELEASED" | document "$released"; fi

if [[ ${1:-} == --pin ]]; then
    exec .ci/pin_api.py "$RELEASED" "$released" node/tests/released/api
fi

cargo semver-checks --version
git ls-files -z --cached --others --exclude-standard | tar --create --null --ignore-failed-read --files-from - |
    document "$OUT/current"
broken=()
for crate in "${CRATES[@]}"; do
    compare "$crate" || broken+=("shoal-$crate")
done
if [[ ${#broken[@]} -gt 0 ]]; then
    echo "error: programs written against $RELEASED break in: ${broken[*]}" >&2
    exit 1
fi
echo "The API of $RELEASED is intact."
