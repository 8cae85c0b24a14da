#!/usr/bin/env bash
# Measures `flotilla app timers` on one node with THOUSANDS (1000) times a thousand timers. Takes about a minute.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
thousands=${THOUSANDS:-1000}
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'node_kill; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

mkdir -p "$dir/app/procedures"
echo 'return function() end' >"$dir/app/procedures/ring.lua"
echo "return function(tx, first, count) for i = first, first + count - 1 do tx:schedule(('t/%08d'):format(i), '24h', 'ring', i) end end" \
    >"$dir/app/procedures/set.lua"
node_new "$dir/node" 'storage = { ballast_bytes = 0 },' || die 'init failed'
# shellcheck disable=SC2119 # node_start needs no arguments
node_start || die 'the node did not start'
"$flotilla" app push "$dir/app" -n app >/dev/null 2>&1 || die 'the push has failed'
for ((i = 0; i < thousands; i += 5)); do
    "$flotilla" call -n app --json set $((i * 1000)) $((thousands - i < 5 ? (thousands - i) * 1000 : 5000)) >/dev/null || die 'a call has failed'
done

# measure WANTED OPTION...: the output must contain WANTED.
measure() {
    local began=$EPOCHREALTIME out
    out=$("$flotilla" app timers -n app -o raw "${@:2}" 2>"$dir/error") || die "app timers ${*:2}: $(cat "$dir/error")"
    [[ $out = *"$1"* ]] || die "app timers ${*:2} prints $out"
    awk -v what="${*:2}" -v began="$began" -v now="$EPOCHREALTIME" 'BEGIN { printf "%-28s %6.2f s\n", what, now - began }'
}
measure t/00000099 --limit 100
measure "${thousands}000" --count
measure "${thousands}000" --procedure ring --cancel
