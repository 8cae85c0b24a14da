#!/usr/bin/env bash
# Checks that no global function or variable of our code has the same name as one of a shared library that `flotilla`
# uses: the library would silently use ours. Prints each name that occurs in both, and exits with 1 if there is one.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
build=$(dirname "$(dirname "$flotilla")")
names=$(mktemp)
trap 'rm -f "$names"' EXIT
find "$build" -name 'liblayer_*.a' -exec nm -g --defined-only {} + 2>/dev/null | awk 'NF == 3 { print $3 }' | sort -u >"$names"
[ -s "$names" ] || die "no symbols in $build"
found=0
while read -r library; do
    while read -r name; do
        echo "$(basename "$library") has $name, too: rename ours"
        found=1
    done < <(nm -D --defined-only "$library" | awk 'NF == 3 { sub(/@.*/, "", $3); print $3 }' | sort -u | comm -12 "$names" -)
done < <(ldd "$flotilla" | awk '$2 == "=>" { print $3 }')
[ $found -eq 0 ] && echo "$(wc -l <"$names") names, none is in a library"
exit $found
