#!/usr/bin/env bash
# Builds and lints Java and Go programs below target.
#
#   build.sh             the applications of this folder
#   build.sh --examples  the examples for gRPC
#
# It needs Go. A JDK, Maven and protoc are installed from Debian if they are missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly HERE=node/tests/libraries OUT=$PWD/target/libraries
readonly EXAMPLES=$OUT/client/examples

# These programs run too briefly for optimization to pay.
export GOFLAGS="-buildvcs=false '-gcflags=all=-N -l -dwarf=false' -ldflags=-w" CGO_ENABLED=0 GOGC=400
export MAVEN_OPTS='-XX:+UseSerialGC -XX:TieredStopAtLevel=1'

install_tools() {
    local tool missing=() sudo=()
    for tool in javac:default-jdk-headless mvn:maven protoc:protobuf-compiler; do
        command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
    done
    if [[ ${#missing[@]} -eq 0 ]]; then return; fi
    [[ $EUID -eq 0 ]] || sudo=(sudo)
    "${sudo[@]}" apt-get update -qq
    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

build_java() {
    rm -rf "$OUT"/{classes,jars}
    mvn --quiet --batch-mode --file "$HERE/java" dependency:copy-dependencies -DoutputDirectory="$OUT/jars"
    javac -J-XX:TieredStopAtLevel=1 -Xlint -Werror -proc:none -cp "$OUT/jars/*" -d "$OUT/classes" "$HERE"/java/*.java
    cp "$HERE"/java/{application.properties,logback.xml} "$OUT/classes"
}

build_go() {
    local module=$1 program=$2
    if gofmt -l "$module" | grep .; then
        echo 'error: run gofmt on these files' >&2
        return 1
    fi
    go -C "$module" generate
    go -C "$module" build -o "$OUT/$program"
    go -C "$module" vet
}

install_tools
mkdir -p "$OUT"
trap wait EXIT
if [[ ${1:-} == --examples ]]; then
    # They generate code beside themselves.
    rm -rf "$EXAMPLES"
    cp -r --parents client/examples/{go,java} proto/schema "$OUT"
    mvn --quiet --batch-mode --file "$EXAMPLES/java" &
    build_go "$EXAMPLES/go" example
else
    build_java &
    build_go "$HERE/go" applications
    build_go "$HERE/go/reader" reader
fi
wait $!
