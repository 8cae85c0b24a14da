#!/usr/bin/env bash
# Three valid but harmful policies are rolled back in their trials, on three nodes, while no request fails.
(($# > 0)) || exec "$(dirname "$0")/../lib/side-by-side.sh" "$0" harm_leaders harm_sizes
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=../lib/expect.sh
. tests/lib/expect.sh
need_program
f=$flotilla client=''
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "$f")/../lib/libflotilla.so}
trap '[ -z "$client" ] || kill "$client"; cluster_kill_all; rm -rf "$tmp"' EXIT

# policy NAME FIELDS: writes a folder with one rule.
policy() {
    mkdir -p "$tmp/$1/rules"
    echo "return { scope = { namespace = 'default' }, $2 }" >"$tmp/$1/rules/$1.lua"
}
patiently() {
    for _ in {1..200}; do
        "$@" && return
        sleep 2
    done
    die "\"$*\" did not come true: $("$f" policy guards)"
}
guards_say() { [[ $("$f" policy guards) = *"$1"* ]]; }
regions() { "$f" region list -o raw | wc -l; }
has_fewer_regions() { (($(regions) < $1)); }
has_spread_leaders() { ! "$f" store list -o json | grep -E '"leaders": *"?[0-2]\b' >/dev/null; }
is_measured() {
    "$f" console --eval "(function()
        for _, r in ipairs(admin.region.list {}) do assert(admin.region.show { id = r.id }.measured) end
    end)()" >/dev/null 2>&1
}

# is_rolled_back RULE GUARD
is_rolled_back() {
    local began=$SECONDS
    patiently guards_say "failed its trial: guard $2"
    run 0 "$f" cluster alerts
    says "because of rule $1"
    echo "after $((SECONDS - began)) s: $(grep -o 'revision [0-9]* failed.*rule [a-z]*' <<<"$out")"
}

harm_leaders() {
    case_of 'all leaders on one store'
    policy one 'may_lead = function(store) return store.id == 2 end'
    run 2 "$f" policy push "$tmp/one" --trial 5s
    run 0 "$f" policy preview "$tmp/one" --strict
    says 'warning: guard leaders: store 2 leads'
    run 0 "$f" policy push "$tmp/one" --trial 30m
    errs 'guard leaders: store 2 leads'
    run 0 "$f" policy push "$tmp/one" --trial 1h
    errs 'no trial has begun or changed'
    is_rolled_back one leaders
    patiently has_spread_leaders

    case_of 'regions that go back and forth'
    policy restless 'prefer_leader = function(store, _, context) return store.id ~= context.region.leader end'
    run 0 "$f" policy push "$tmp/restless" --trial 30m --no-preview
    is_rolled_back restless movement
}

harm_sizes() {
    case_of 'bytes that were meant as MiB, while each node restarts'
    patiently guards_say 'watches for' # the PD leader has had time for all reports
    patiently is_measured
    policy size 'split = { max_bytes = 1024 }'
    run 0 "$f" policy push "$tmp/size" --trial 30m
    errs 'guard regions:'
    for i in 1 2 3; do
        kill "${cluster_pids[i]}" && wait "${cluster_pids[i]}"
        cluster_start "$i" || die "node $i did not start"
        until_does "$f" region check
    done
    is_rolled_back size regions
    run 0 has_fewer_regions 150
    patiently has_fewer_regions 20
}

cluster_run "$tmp/cluster" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  policy = { interval_ms = 1000, params = { pd = { cooldown_ms = 5000 } } },"
until_does "$f" namespace create ready --mode hash # waits until the PD leader knows the cluster's version
LUA_PATH='client/lua/?.lua;;' luajit -e "
  local db = assert(require('flotilla').open { endpoint = '$FLOTILLA_ENDPOINT' })
  for i = 0, 999 do assert(db:put(('steady/%03d/%d'):format(i / 10, i % 10), ('x'):rep(1000))) end" || die 'could not write'
for i in {1..9}; do until_does "$f" region split "steady/0${i}0"; done
patiently has_spread_leaders
PAUSE_MS=50 luajit tests/lib/steady-client.lua "$FLOTILLA_ENDPOINT" 3000 "$tmp/stop" >"$tmp/steady" 2>&1 &
client=$!

declare -F "$1" >/dev/null || die "there is no part \"$1\""
"$1"

touch "$tmp/stop"
wait "$client" || failed 'a request has failed'
client=''
cat "$tmp/steady"
finish
