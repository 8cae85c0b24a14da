#!/usr/bin/env bash
# Tests `flotilla demo --stay`: SIGTERM also ends its nodes; its prompt works at a terminal (demo_prompt.exp).
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program

dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla's-stay-XXXXXX") # the configs must escape the quote
trap 'rm -rf "$dir"' EXIT
TMPDIR=$dir "$flotilla" demo --nodes 1 --seconds 1 --stay </dev/null >"$dir/out" 2>&1 &
demo=$!
for ((tries = 0; tries < 600; tries++)); do
    grep -q 'runs on until Ctrl-C' "$dir/out" && break
    sleep 0.1
done
node=$(sed -n 's/^store 1: .* pid //p' "$dir/out")
kill -TERM $demo
wait $demo || die "SIGTERM ends the demo with $?: $(cat "$dir/out")"
! kill -0 "$node" 2>/dev/null || die "node $node still runs"
[ "$(ls "$dir")" = out ] || die "the demo leaves files behind: $(ls "$dir")"

export LC_ALL=C.UTF-8 # expect needs a UTF-8 locale; a new machine may have none
if ! expect -c 'spawn -noecho true' >/dev/null 2>&1; then
    echo "skip: the demo's prompt needs a terminal, through expect (scripts/deps.sh test) and /dev/pts"
    exit 77
fi
tests/guides/demo_prompt.exp "$flotilla"
