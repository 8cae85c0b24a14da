#!/usr/bin/env bash
# Runs a checker on the files that have not yet passed it with their present contents. Reads their names from standard
# input, one on each line.
#
#   tools/check_changed.sh [SHARED_FILE]... -- CHECKER [OPTION]...
#
# A SHARED_FILE affects the results of other files, as the checker's configuration does. All files are checked again
# after a change of such a file, of the options or of the checker's version. build/passed has the hashes of what passed.
set -euo pipefail
shared=()
while [ "${1:?usage: check_changed.sh [SHARED_FILE]... -- CHECKER [OPTION]...}" != -- ]; do
    shared+=("$1")
    shift
done
shift

setup=$({ echo "$*" && "$1" --version && sha256sum /dev/null "${shared[@]}"; } | sha256sum)
passed=build/passed/${1##*/}-${setup:0:16}
mkdir -p build/passed
touch "$passed"

changed=$(xargs -r -d '\n' sha256sum | sort | comm -23 - <(sort "$passed"))
[ -n "$changed" ] || exit 0
cut -d ' ' -f 3- <<<"$changed" | sort | xargs -d '\n' "$@" || exit 1
echo "$changed" >>"$passed"
