#!/usr/bin/env bash
# Checks that C++ programs can use client.h, with and without "struct" before the names of its types: they compile
# without a warning, and link with the library.
#
#   client/cplusplus_test.sh PATH/libflotilla.so
set -euo pipefail
library=${1:?usage: client/cplusplus_test.sh LIBRARY}
here=$(cd "$(dirname "$0")" && pwd)
compiler=$(command -v c++ || true)
if [ -z "$compiler" ]; then
    echo "SKIP: there is no C++ compiler"
    exit 77
fi
work=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-cplusplus-XXXXXX")
trap 'rm -rf "$work"' EXIT
build() { # standard, source, more flags
    # --allow-shlib-undefined: a library that was built with sanitizers refers to their runtime, which is not linked.
    "$compiler" -std="$1" -Wall -Wextra -Wshadow -Wpedantic -Werror -I"$here/include" "${@:3}" "$here/$2" \
        "$library" -Wl,--allow-shlib-undefined -o "$work/program"
}
for standard in c++11 c++20; do
    build $standard cplusplus_test.cpp
    # -Wno-shadow: with FLOTILLA_C_NAMES, three functions have the same names as structs.
    build $standard cplusplus_names_test.cpp -DFLOTILLA_C_NAMES -Wno-shadow
done
echo "cplusplus: client.h builds as C++11 and C++20"
