#!/usr/bin/env bash
# Tests `make build` on a machine without dpkg and apt. Nothing is installed or compiled.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
. tests/lib/expect.sh
trap 'rm -rf "$tmp"' EXIT

case_of 'make goes on to CMake'
mkdir "$tmp/bin"
for program in bash env make nproc; do ln -s "$(command -v $program)" "$tmp/bin"; done
run 2 env -u MAKEFLAGS PATH="$tmp/bin" make build
errs 'these programs are missing: cmake ninja pkg-config cc'
for program in cmake ninja pkg-config cc; do ln -s "$(type -P echo)" "$tmp/bin/$program"; done
run 0 env -u MAKEFLAGS PATH="$tmp/bin" make build
says '--target product'

case_of 'CMake names all that is missing'
mkdir "$tmp/project" "$tmp/libraries"
cat >"$tmp/project/CMakeLists.txt" <<END
cmake_minimum_required(VERSION 4.4)
project(small C)
include($PWD/cmake/packages.cmake)
END
run 1 env PKG_CONFIG_PATH= PKG_CONFIG_LIBDIR="$tmp/libraries" cmake -G Ninja -S "$tmp/project" -B "$tmp/build"
errs 'libuv (Debian: libuv1-dev)'
errs 'rocksdb (Debian: librocksdb-dev)'

finish
