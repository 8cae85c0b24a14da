#!/usr/bin/env bash
# Checks that the shared library exports the functions of client.h, and only names that begin with flotilla_, that its
# SONAME is right, and that it needs no library but the C library.
#
#   client/symbols_test.sh PATH/libflotilla.so
set -euo pipefail
library=${1:?usage: client/symbols_test.sh LIBRARY}
fail() { echo "symbols: $*" >&2; exit 1; }

exported=$(nm -D --defined-only "$library" | awk '{ print $NF }' | sed 's/@.*//')
grep -qx flotilla_open <<<"$exported" || fail "flotilla_open is missing"
strays=$(grep -vE '^flotilla_' <<<"$exported" || true)
[ -z "$strays" ] || fail "these should be hidden: $strays"

here=$(cd "$(dirname "$0")" && pwd)
# Every function that a header declares must be exported.
for name in $(sed "/^typedef/d; /^#define/d" "$here"/include/flotilla/*.h | grep -oE "\bflotilla_[a-z_]+\(" | tr -d "(" | sort -u); do
    case $name in flotilla_bytes) continue ;; esac # an inline function has no symbol
    grep -qx "$name" <<<"$exported" || fail "a header declares $name, the library lacks it"
done

readelf -d "$library" | grep -q 'SONAME.*\[libflotilla\.so\.0\]' || fail "the SONAME is not libflotilla.so.0"
needed=$(readelf -d "$library" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p' | grep -vE '^(libc|libasan|libubsan|libtsan|libgcc_s|libm|ld-linux.*)\.so' || true)
[ -z "$needed" ] || fail "it needs more than the C library: $needed"
echo "symbols: $(wc -l <<<"$exported") names, all flotilla_*"
