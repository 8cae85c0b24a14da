#!/usr/bin/env bash
# Tests that indexes which the fifth release has begun to build end exact, while stores of both releases build and write.
#
#   tests/upgrade/gate-upgrade-tables.sh [RELEASED_PROGRAM]     default: builds release 0.5 from the project's history, once
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
[ -n "$released" ] || build_released 0.5

restart() {
    flotilla=$current
    cluster_kill "$1"
    cluster_start "$1" || die "node $1 does not start with this version"
}
# leads STORE REGION
leads() { "$current" region transfer-leader "$2" "$1"; "$current" region show "$2" -o json | grep -qE "\"leader\": *$1\b"; }
region_of() { "$current" region find -n shop --parts "$1" -o json | python3 -c 'import json, sys; print(json.load(sys.stdin)["id"])'; }
call() { "$released" call -n shop "$@"; }
push() {
    echo "return require('flotilla.tables').define {
      users = { key = { 'id' }, fields = { id = 'integer', email = 'string' }, indexes = { $1 } } }" >"$app/tables.lua"
    gate_until 'a push' "$released" app push "$app" -n shop
}
is_blocked() { "$released" app status -n shop | grep "('users', 150.5)"; }
# Pushes an index whose build stays in the middle of the rows.
build_half() {
    gate_until 'a row blocks builds' call block
    push "$1 = { 'email', unique = true }"
    gate_until "$1 is half built" is_blocked
}
refuses_duplicate() { [[ $(call fill 0 0 "$1" 2>&1) == *'must be unique'* ]]; }
build_rest() {
    gate_until 'rows change' call fill 100 200
    gate_until 'the row is deleted' "$released" kv delete -n shop --parts "('users', 150.5)"
    gate_until 'the index is ready' "$released" app indexes -n shop
    gate_until 'rows change again' call fill 100 200
    gate_until 'the index is exact' "$current" app indexes -n shop
    gate_until 'a duplicate is refused' refuses_duplicate last
}

flotilla=$released
gate_begin 3
app=$gate_dir/app
mkdir -p "$app/procedures"
echo "return function(tx, from, to, email)
  for id = from + 0, to + 0 do require('tables').users:put(tx, { id = id, email = email or tx:unique() }) end
end" >"$app/procedures/fill.lua"
# No step has the budget to decode this list of 2^19 numbers.
echo "return function(tx)
  tx:put(require('flotilla.keys').encode('users', 150.5), string.char(221, 0, 8, 0, 0) .. ('1'):rep(2 ^ 19))
end" >"$app/procedures/block.lua"
gate_until 'the policies pause' "$released" policy pause
push ''
for key in "('.jobs')" "('users')"; do gate_until 'a split' "$released" region split -n shop --parts "$key"; done
gate_until 'rows are written' call fill 1 300
gate_until 'the last row is written' call fill 301 301 last
states=$(region_of "('.tables')") rows=$(region_of "('users')")

build_half first
restart 1
gate_until 'this version is the PD leader' leads 1 1
gate_until 'this version builds' leads 1 "$states"
gate_until 'the release writes' leads 2 "$rows"
build_rest

build_half second
gate_until 'the release builds' leads 2 "$states"
gate_until 'this version writes' leads 1 "$rows"
build_rest

restart 2
restart 3
gate_until 'the upgrade is final' "$current" cluster finalize
build_half third
gate_until 'the replaced index refuses a duplicate' refuses_duplicate last
build_rest
upgrade_check_logs "$gate_dir"/*.log
gate_end
