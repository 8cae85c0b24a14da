#!/usr/bin/env bash
# Replaces the placement policy of a cluster that is under load. A valid version is used from the next policy run on.
# Each node first tries a new version on a made-up cluster. If it fails there, the last valid version stays in use. If
# it fails only in the real cluster, the built-in policy does the urgent work. Users must be able to see the reason of
# each failure, and no request may fail.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
clean_up() { # ends the load before setup.sh kills the nodes
    touch "$tmp/stop"
    [ -z "${load:-}" ] || wait "$load"
}

# Writes and reads until $tmp/stop exists. $tmp/load.failed gets a line for each failure.
work() {
    local round=0
    while [ ! -e "$tmp/stop" ]; do
        round=$((round + 1))
        "$f" kv load "$tmp/rows" >/dev/null 2>>"$tmp/load.err" || echo "round $round: kv load exits with $?" >>"$tmp/load.failed"
        "$f" kv put round $round 2>>"$tmp/load.err" || echo "round $round: kv put exits with $?" >>"$tmp/load.failed"
        [ "$("$f" kv get round -o raw 2>>"$tmp/load.err")" = $round ] || echo "round $round: the value is not read back" >>"$tmp/load.failed"
        echo $round >"$tmp/load.round"
        sleep 0.1 # leaves CPU time for the scripts, which run at low priority
    done
}
# edit LINE...: replaces the pd.lua of all nodes. The new one is the shipped file with these lines at the beginning of
# pd.plan().
edit() {
    { sed '/^function pd.plan/q' lua/pd.lua && printf '%s\n' "$@" && sed '1,/^function pd.plan/d' lua/pd.lua; } >"$tmp/pd.new"
    mv "$tmp/pd.new" "$tmp/lua/pd.lua"
}
# use_policy_with_note TEXT: replaces the policy with one that returns no proposals, only TEXT as a note.
use_policy_with_note() { edit "  do return {}, { '$1' } end"; }
plan() { "$f" admin plan.last -o json; }
# every_node TEXT: waits until `flotilla policy list` prints TEXT for every node.
every_node() {
    local i
    for i in "${!cluster_pids[@]}"; do until_says "$1" "$f" policy list -e "127.0.0.1:${cluster_ports[i]}" -o json; done
}

case_of 'three nodes with their own scripts, under load'
cp -r lua "$tmp/lua"
policy="policy = { lua_dir = '$tmp/lua', interval_ms = 300, instructions = 5e6, memory_bytes = '16MiB' }, storage = { ballast_bytes = 0 },"
cluster_run "$tmp" 3 "$policy"
for ((i = 1000; i < 2000; i++)); do printf '{"key_text":"k%d","value_text":"%d"}\n' $i $((i * i)); done >"$tmp/rows"
work &
load=$!
until_says '"ok": true' plan

case_of 'a new version is used from the next policy run'
use_policy_with_note 'the second version'
until_says 'the second version' plan

# Before a node uses a new script, it runs the script once on a made-up cluster of five stores: the trial run. The first
# `for` loop below makes scripts that fail there. The scripts of the second loop fail only if there are fewer than five
# stores, so they pass the trial run and fail in the real cluster.
kinds=('a syntax error' 'a runtime error' 'an endless loop' 'all memory')
lines=('this is no Lua' "error('on purpose')" 'while true do end' "local all = 'x' while true do all = all .. all end")
# the error message that users must see for each kind
messages=('expected near' 'on purpose' 'instructions is used up' 'not enough memory')
for i in 0 1 2 3; do
    case_of "${kinds[i]} in the trial run: the last valid version stays in use"
    edit "  ${lines[i]}"
    every_node "${messages[i]}"
    until_says 'the second version' plan
    says '"ok": true'
    [ $i != 0 ] || { run 1 "$f" policy reload && errs "pd.lua:$(grep -n 'this is no Lua' "$tmp/lua/pd.lua" | cut -d: -f1):"; }
done

for i in 1 2 3; do
    case_of "${kinds[i]} in a real policy run: the built-in policy is used"
    edit "  if view.store_count < 5 then ${lines[i]} end"
    until_says "${messages[i]}" plan
    says '"ok": false'
    until_says "${messages[i]}" "$f" policy decisions
    says 'the policies failed'
done
checks=$((checks + 1))
grep -q 'the policies failed: the built-in.*on purpose' "$tmp"/[1-4].log || failed 'the log does not contain the reason'

case_of 'the built-in policy drains a store while the scripts fail'
cluster_join "$tmp" 4 "$policy" && cluster_start 4 || die 'node 4 did not join'
run 0 "$f" store drain 1
until_says '"regions": 0' "$f" store show 1 -o json
run 0 "$f" policy decisions
says 'built-in, since the policies failed'

case_of 'a valid version is used again'
cp lua/pd.lua "$tmp/pd.new" && mv "$tmp/pd.new" "$tmp/lua/pd.lua"
until_says '"ok": true' plan

case_of 'no request of the load failed'
touch "$tmp/stop"
wait "$load"
load=''
checks=$((checks + 1))
[ ! -e "$tmp/load.failed" ] || failed "$(cat "$tmp/load.failed" "$tmp/load.err")"
checks=$((checks + 1))
[ "$(cat "$tmp/load.round")" -ge 10 ] || failed "only $(cat "$tmp/load.round") rounds: too few to prove anything"
echo "$(cat "$tmp/load.round") rounds of 1,000 writes"

finish
