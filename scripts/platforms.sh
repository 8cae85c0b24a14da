#!/usr/bin/env bash
# Tests other platforms than this machine's: docs/reference/platforms.md. Needs root, a mirror of Debian, and micromamba.
#
#   scripts/platforms.sh [debian13|arm64|image|service]...      default: all
#
# The trees and their builds are kept for the next run (tree-lib.sh).
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=lib.sh
. scripts/lib.sh
# shellcheck source=tree-lib.sh
. scripts/tree-lib.sh
jobs=${JOBS:-$(nproc)}

inside() { tree_run "$tree" env --chdir /src "$@"; }

# add_tools: gives the tree GCC and CMake from conda-forge. The compiler uses the tree's own libraries.
add_tools() {
    local program
    micromamba create -q -y -p "$tree/opt/tools" --override-channels -c conda-forge gcc_impl_linux-64=16 cmake=4.4
    for program in cmake ctest cpack; do ln -s /opt/tools/bin/$program "$tree/usr/local/bin"; done
    for program in gcc cc; do wrap /usr/local/bin/$program '/opt/tools/bin/x86_64-conda-linux-gnu-gcc --sysroot=/'; done
}

# prepare NAME: sets $tree to a Debian 13 with the current sources.
prepare() {
    tree=$trees/$1
    [ -d "$tree" ] || tree_new trixie "$tree"
    [ -e "$tree/usr/local/bin/cc" ] || add_tools
    mkdir -p "$tree/src"
    find "$tree/src" -mindepth 1 -maxdepth 1 ! -name build -exec rm -rf {} +
    git ls-files -z --cached --others --exclude-standard | tar -c --null -T - | tar -xC "$tree/src"
}

run_tests() { inside tests/isolated.sh ctest --test-dir build/release -j"$jobs" --output-on-failure --no-tests=error -R "$1"; }

run_unit_tests() {
    local programs
    mapfile -t programs < <(inside ctest --test-dir build/release -N -R "$1" | sed -n 's/^ *Test *#.*: //p' | tr . _)
    inside cmake --build build/release -j"$jobs" --target "${programs[@]}"
    run_tests "$1"
}

# Copies this machine's program with its libraries into the tree, as /other/flotilla.
copy_program() {
    mkdir -p "$tree/other"
    cp "$flotilla" "$tree/other/program"
    ldd "$flotilla" | grep -o '/[^ ]*' | xargs cp -t "$tree/other"
    wrap /other/flotilla '/other/ld-linux* --library-path /other /other/program'
}

# wrap FILE COMMAND: writes a script into the tree that passes its arguments to the command.
wrap() {
    printf '#!/bin/sh\nexec %s "$@"\n' "$2" >"$tree$1"
    chmod +x "$tree$1"
}

test_debian13() {
    prepare debian13
    inside scripts/deps.sh build tree
    inside make package JOBS="$jobs"
    inside tests/isolated.sh make demo </dev/null
    run_tests '^node\.(verify_core|gate_(static|split|move)|txn_cli|apps|tables|tls)$'
    copy_program
    inside tests/isolated.sh tests/upgrade/other_build.sh /other/flotilla
    run_unit_tests '^storage\..*(rocks|shortage|data_files|erase|rows|stretches)'
}

test_arm64() {
    prepare arm64
    inside dpkg --add-architecture arm64
    inside scripts/deps.sh arm64
    inside cmake -B build/release -G Ninja -DCMAKE_BUILD_TYPE=Release --toolchain cmake/arm64.cmake
    inside cmake --build build/release -j"$jobs" --target flotilla
    wrap /emulated 'qemu-aarch64 -cpu neoverse-n1 /src/build/release/bin/flotilla'
    inside FLOTILLA=/emulated tests/isolated.sh scripts/verify-core.sh
    run_unit_tests '^(base|storage|script)\..*_test'
}

((EUID == 0)) || die 'it needs root'
(($# > 0)) || set -- debian13 arm64 image service
scripts/deps.sh platforms
for part; do
    echo "== $part"
    case $part in
    debian13) make build; test_debian13 ;;
    arm64) test_arm64 ;;
    image | service) make package; "tests/packaging/$part.sh" || [ $? = 77 ] ;;
    *) die "unknown part \"$part\" (debian13, arm64, image, service)" ;;
    esac
done
