#!/usr/bin/env bash
# Runs clang-tidy on every C file except the tests (.clang-tidy lists the checks). Fails if there is a finding.
#
# A file that has passed is checked again only after it, its object file in build/dev or .clang-tidy has changed. The
# build makes a new object file after a change of a header or an option, so run it first, as make lint does.
set -euo pipefail
cd "$(dirname "$0")/.."
build=build/dev
[ -f $build/compile_commands.json ] || cmake --preset dev >/dev/null

declare -A objects
while read -r object file; do
    objects[${file#"$(pwd -P)"/}]=$build/$object objects[${file#"$PWD"/}]=$build/$object
done < <(sed -n 's/.*"command": .* -o \([^ ]*\) -c \(.*\)",*$/\1 \2/p' $build/compile_commands.json)

mapfile -t files < <(git ls-files 'runtime/**/*.c' 'sim/**/*.c' 'client/*.c' 'cli/*.c' | grep -v _test.c)
changed=()
for file in "${files[@]}"; do
    passed=$build/lint/$file.passed object=${objects[$file]:-}
    [[ -f $object && $passed -nt $object && $passed -nt $file && $passed -nt .clang-tidy ]] || changed+=("$file")
done
echo "lint: ${#files[@]} files, ${#changed[@]} to check"

check() {
    local file
    clang-tidy-22 -p build/dev --quiet --extra-arg=-Wno-unknown-warning-option --warnings-as-errors='*' "$@" 2>/dev/null || return
    for file; do install -D -m 644 /dev/null "build/dev/lint/$file.passed"; done
}
export -f check
printf '%s\n' "${changed[@]}" | xargs -r -P "$(nproc)" -n 4 bash -c 'check "$@"' check
echo "lint: no findings"
