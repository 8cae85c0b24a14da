#!/usr/bin/env bash
# Checks the installation: installs into a temporary prefix, builds examples/c with the installed library (by pkg-config
# and by CMake) and from a clone (by FetchContent), and runs most of them against a node of the same build.
#
#   tests/packaging/check-install.sh [BUILD_DIR]     default: build/release; exits with 77 (skipped) if the build has no node
set -euo pipefail
cd "$(dirname "$0")/../.."
build=${1:-build/release}
work=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-install-XXXXXX")
node=
finish() {
    if [ -n "$node" ]; then
        kill "$node" 2>/dev/null || true
        wait "$node" 2>/dev/null || true
    fi
    rm -rf "$work"
}
trap finish EXIT
say() { echo "check-install: $*"; }
fail() {
    say "$*" >&2
    [ ! -f "$work/node.log" ] || tail -20 "$work/node.log" >&2
    exit 1
}

PREFIX=$work/usr scripts/install.sh install "$build" >"$work/install.log" || fail "the installation failed: $(tail -3 "$work/install.log")"
grep -q "export LD_LIBRARY_PATH=$work/usr/lib" "$work/install.log" || fail "the installation does not print how to find the library"

dead=$(find "$work/usr" -name '*.md' | while IFS= read -r page; do
    { grep -oP '\]\(\K(?![a-z]+:)[^)#\s]+' "$page" || true; } | while IFS= read -r target; do
        [ -e "${page%/*}/$target" ] || echo "${page#"$work"/usr/}: $target"
    done
done)
[ -z "$dead" ] || fail "the installed manual has dead links: $(head -5 <<<"$dead")"

# Makes a second installation, staged as for a package: each must be removable without the other. The file `mine`
# belongs to the user, so uninstall must not remove it.
touch "$work/usr/share/flotilla/mine"
PREFIX=/opt/flotilla DESTDIR=$work/stage scripts/install.sh install "$build" >"$work/install.log" || fail "no installation with DESTDIR"
[ -x "$work/stage/opt/flotilla/bin/flotilla" ] || fail "DESTDIR was ignored"
PREFIX=/opt/flotilla DESTDIR=$work/stage scripts/install.sh uninstall >/dev/null || fail "uninstall failed"
left=$(find "$work/stage" ! -type d -o -name 'flotilla*' ! -path "$work/stage/opt/flotilla")
[ -z "$left" ] || fail "uninstall left behind: $left"
PREFIX=/opt/flotilla DESTDIR=$work/stage scripts/install.sh uninstall 2>/dev/null && fail "uninstall succeeded twice"
[ -x "$work/usr/bin/flotilla" ] || fail "uninstall removed another installation"
pc=$(find "$work/usr" -name flotilla.pc)
[ -n "$pc" ] || fail "flotilla.pc was not installed"
export PKG_CONFIG_PATH=${pc%/*}
library=$(pkg-config --variable=libdir flotilla)
export LD_LIBRARY_PATH=$library
unset FLOTILLA_LIBRARY LUA_PATH

command -v protoc >/dev/null && { protoc -I "$work/usr/share/flotilla/proto" -o /dev/null "$work"/usr/share/flotilla/proto/*.proto ||
    fail "the installed .proto files do not compile"; }
[ -f "$work/usr/share/flotilla/proto/kvrpc.proto" ] || fail "the .proto files were not installed"

mkdir "$work/pc"
for example in quickstart counter bulk_load; do
    # shellcheck disable=SC2046
    cc -std=c11 -Wall -Wextra -Werror -D_GNU_SOURCE "examples/c/$example.c" $(pkg-config --cflags --libs flotilla) \
        -o "$work/pc/$example" || fail "$example.c does not build with pkg-config"
done
# shellcheck disable=SC2046
cc -std=c11 -Wall -Wextra -Werror -D_GNU_SOURCE examples/c/event_loop.c $(pkg-config --cflags --libs flotilla-uv) \
    -o "$work/pc/event_loop" || fail "event_loop.c does not build with pkg-config"
for example in agent auditor; do
    # shellcheck disable=SC2046
    cc -std=c11 -Wall -Wextra -Werror -D_GNU_SOURCE "examples/c/$example.c" $(pkg-config --cflags --libs flotilla-assertion) \
        -o "$work/pc/$example" || fail "$example.c does not build with pkg-config"
done
cmake -S examples/c -B "$work/cmake" -DCMAKE_PREFIX_PATH="$work/usr" >"$work/cmake.log" &&
    cmake --build "$work/cmake" >>"$work/cmake.log" || fail "the examples do not build with CMake: $(tail -5 "$work/cmake.log")"
# In a git checkout FetchContent clones HEAD, so this step does not test uncommitted changes.
if [ -e .git ] && commit=$(git rev-parse HEAD); then
    git clone -q --bare --depth 1 "file://$PWD" "$work/flotilla.git" # the history would only take time
    sources="GIT_REPOSITORY \"file://$work/flotilla.git\" GIT_TAG $commit"
else
    say "SKIP: this is no git checkout, so FetchContent gets a folder instead of a git URL"
    sources="SOURCE_DIR \"$PWD\""
fi
mkdir "$work/fetch"
cat >"$work/fetch/CMakeLists.txt" <<CMAKE
cmake_minimum_required(VERSION 4.4)
project(app LANGUAGES C)
include(FetchContent)
FetchContent_Declare(flotilla $sources OVERRIDE_FIND_PACKAGE)
add_subdirectory("$PWD/examples/c" examples)
install(TARGETS quickstart)
CMAKE
# This also tests that the library builds in a project that defines NDEBUG. Optimisation would only take time.
cmake -S "$work/fetch" -B "$work/fetched" -DCMAKE_BUILD_TYPE=MinSizeRel -DCMAKE_C_FLAGS_MINSIZEREL=-DNDEBUG \
    -DCMAKE_RULE_MESSAGES=OFF >"$work/cmake.log" &&
    cmake --build "$work/fetched" -j"$(nproc)" --target quickstart event_loop agent >>"$work/cmake.log" 2>&1 ||
    fail "the examples do not build with FetchContent: $(tail -5 "$work/cmake.log")"
cmake --install "$work/fetched" --prefix "$work/app" >"$work/cmake.log" && [ -n "$(find "$work/app" -name libflotilla.so.0)" ] ||
    fail "a program that has fetched the library is installed without it"
say "built by pkg-config, by CMake, and by FetchContent from $sources"

program=$work/usr/bin/flotilla
if [ ! -x "$program" ]; then
    say "SKIP: there is no installed node to run them against"
    exit 77
fi
if command -v busted >/dev/null; then
    # shellcheck disable=SC2016 # the inner shell expands them
    env -i PATH="$PATH" sh -c '"$0" policy new "$1" && "$0" policy test "$1" && cd "$1" && busted' "$program" "$work/policy" \
        >"$work/out" 2>&1 || fail "the specs of a new policy folder fail: $(cat "$work/out")"
    env -i -C "$work/usr/share/doc/flotilla/examples/placement" PATH="${program%/*}:$PATH" busted spec/freeze_spec.lua \
        >"$work/out" 2>&1 || fail "busted fails in the installed examples: $(cat "$work/out")"
fi
cat >"$work/node.lua" <<LUA
return {
  data_dir = '$work/data',
  address = '127.0.0.1:0',
  http = { address = '' },
}
LUA
"$program" init --config "$work/node.lua" >"$work/node.log" 2>&1 || fail "flotilla init failed"
"$program" start --config "$work/node.lua" >>"$work/node.log" 2>&1 &
node=$!
endpoint=
for _ in $(seq 300); do
    endpoint=$(grep -oE '127\.0\.0\.1:[0-9]+' "$work/node.log" | head -1 || true)
    if [ -n "$endpoint" ] && "$work/pc/quickstart" "$endpoint" >"$work/out" 2>&1; then break; fi
    kill -0 "$node" 2>/dev/null || fail "the node has ended"
    sleep 0.1
done
grep -q 'bob is too late: ada has it' "$work/out" || fail "quickstart prints: $(cat "$work/out")"
"$work/cmake/counter" "$endpoint" visits 50 >"$work/a" &
a=$!
"$work/pc/counter" "$endpoint" visits 50 >"$work/b" || fail "counter failed"
wait "$a" || fail "counter failed"
grep -qhE '^visits = 100 ' "$work/a" "$work/b" || fail "two counters of 50 print: $(cat "$work/a" "$work/b")"
"$work/cmake/bulk_load" "$endpoint" 5000 >"$work/out" || fail "bulk_load failed"
grep -q '^5000 rows' "$work/out" || fail "bulk_load prints: $(cat "$work/out")"
for build in pc cmake; do
    "$work/$build/event_loop" "$endpoint" 500 >"$work/out" || fail "event_loop failed"
    grep -qx '500 writes, 0 failed' "$work/out" || fail "event_loop prints: $(cat "$work/out")"
done
if command -v luajit >/dev/null; then
    export LUA_PATH="$work/usr/share/lua/5.1/?.lua;;"
    luajit examples/lua/quickstart.lua "$endpoint" >"$work/out" || fail "quickstart.lua failed"
    grep -q 'bob is too late: ada has it' "$work/out" || fail "quickstart.lua prints: $(cat "$work/out")"
    luajit examples/lua/many.lua "$endpoint" 2000 >"$work/out" || fail "many.lua failed"
    grep -qx '2000 writes, 0 failed' "$work/out" || fail "many.lua prints: $(cat "$work/out")"
    "$program" assert keygen "$work/key" >/dev/null
    FLOTILLA_ENDPOINT=$endpoint luajit examples/lua/knowledge.lua "$work/key" >"$work/out" || fail "knowledge.lua failed"
    grep -q 'statements are in the namespace' "$work/out" || fail "knowledge.lua prints: $(cat "$work/out")"
    luajit examples/lua/assertions.lua "$work/key" "$endpoint" >"$work/out" || fail "assertions.lua failed"
    grep -q '^temperature' "$work/out" || fail "assertions.lua prints: $(cat "$work/out")"
    LUA_CPATH="$work/usr/lib/lua/5.1/?.so;;" luajit -e "local c = require('flotilla.sim').cluster()
        c:put('k', 'v') print(c:get('k'), #c:regions()) c:close()" >"$work/out" 2>&1 || fail "flotilla.sim failed: $(cat "$work/out")"
    grep -qx "v$(printf '\t')1" "$work/out" || fail "flotilla.sim prints: $(cat "$work/out")"
    say "the Lua examples run against the installed node, and a simulated cluster without one"
else
    say "SKIP: luajit is missing, so examples/lua were not run"
fi
say "quickstart, counter, bulk_load and event_loop run against the installed node"
PREFIX=$work/usr scripts/install.sh uninstall >/dev/null
left=$(find "$work/usr" ! -type d)
[ "$left" = "$work/usr/share/flotilla/mine" ] || fail "uninstall left, or removed too much: $left"
say "uninstall removes what was installed, and nothing else"
