#!/usr/bin/env bash
# The commands that change the cluster's policy, on one node with a lua_dir.
# shellcheck disable=SC2119 # node_start needs no arguments
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=../lib/expect.sh
. tests/lib/expect.sh
need_program
trap 'node_kill; rm -rf "$tmp"' EXIT
f=$flotilla own=$tmp/own new=$tmp/new common="storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, cluster = { labels = 'zone=fra' },"

start() {
    node_start || die 'the node did not start'
    run 0 "$f" namespace create ready --mode hash # waits until the PD leader knows the cluster's version
}
rule() { echo "return { scope = { prefix = 'a' }, voters = 1, params = { x = { type = '$1', default = $2, doc = 'x' } } }"; }
mkdir -p "$own/rules" "$new/rules" "$new/verbs"
rule number 1 >"$own/rules/own.lua"
rule list '{}' >"$new/rules/new.lua"
echo "return { doc = 'Greets.', run = function() return 'hello' end }" >"$new/verbs/greet.lua"
node_new "$tmp/node" "$common policy = { lua_dir = '$own', params = { ['rules.own'] = { x = 2 }, split = { max_bytes = 7654321 } } }," ||
    die 'init failed'
start

case_of 'parameters, while nothing is pushed'
run 0 "$f" policy set placement.max_down_ms 11m
says 'placement.max_down_ms = 660000'
run 0 "$f" policy set rules.own.x 0.50
run 1 "$f" policy set repair.replicas 77
errs '77 is not an integer from 1 to'
run 1 "$f" policy set replicas 5
errs 'is not a name such as'
run 1 "$f" policy unset repair.replicas
errs 'is not set'

case_of 'a push replaces lua_dir, and keeps the parameters of the remaining scripts'
run 1 "$f" policy diff "$new"
says '+++ b/rules/new.lua'
says '--- a/rules/own.lua'
run 0 "$f" policy push "$new" -m first
errs 'removed  rules/own.lua'
says 'Revision 3 is in force on 1 node'
run 0 "$f" policy push "$new"
says 'Nothing to push'
run 0 "$f" policy list -o json
says 'rollback --folders'
says 7654321
says 660000
run 2 "$f" policy set rules.new.x '[a'
run 1 "$f" policy set rules.own.x 3
errs 'there is no such rule'
run 1 "$f" policy set rules.new.x '{"a":1}'
errs 'is not a list'
run 0 "$f" policy set rules.new.x '["a"]'
run 0 "$f" policy pull "$tmp/pulled"
run 0 diff -r "$new" "$tmp/pulled"
run 2 "$f" policy pull "$tmp/pulled"
run 0 "$f" backup create "$tmp/backup"

case_of 'wrong folders'
echo 'return {' >"$new/wrong.lua"
run 1 "$f" policy push "$new" --no-preview
errs 'wrong.lua:2:'
printf 'return {} %300000s' '' | tee "$new/wrong2.lua" >"$new/wrong.lua"
run 1 "$f" policy push "$new"
errs 'a pushed policy may have 512 KiB'
rm "$new/wrong2.lua"

case_of 'rollback works if the pushed verbs do not'
echo "return { api = 1, name = 'admin', version = '1', kind = 'admin', verbs = {}, call = function() error 'broken' end }" >"$new/admin.lua"
run 0 "$f" policy push "$new" --no-preview
run 1 "$f" admin greet
run 0 "$f" policy rollback
run 0 "$f" greet
run 0 "$f" policy rollback --folders
run 0 "$f" policy diff "$own"
run 0 "$f" policy history
says 'rollback to 4'

case_of 'a backup has the policy'
node_kill
node_new "$tmp/second" "$common" || die 'init failed'
start
run 0 "$f" restore "$tmp/backup" --policy
run 1 "$f" policy diff
says 'rules.new.x: not set -> ["a"]'
run 0 "$f" policy diff "$tmp/pulled"

case_of 'warnings of a rule that cannot hold'
echo "return { params = { open = { type = 'boolean', default = true, doc = 'x' } },
  may_hold = function(_, params) return params.open end }" >"$tmp/pulled/rules/all.lua"
run 0 "$f" policy push "$tmp/pulled" --no-preview
run 1 "$f" policy set rules.all.open false
errs 'rule all cannot hold'
run 1 "$f" restore "$tmp/backup"
errs 'rule all forbids store 1'
run 0 "$f" restore "$tmp/backup" --ignore-rules
errs 'rows may reach stores that a rule forbids'
errs 'unless you have restored it already'

case_of 'warnings of a misspelt zone or label'
run 0 "$f" policy set rules.all.open true --loosen-rules
echo "return { params = { scores = { type = 'map', default = { fra = 1 }, doc = 'x' } },
  prefer_leader = function(store, params) return params.scores[store.labels.zone] end }" >"$tmp/pulled/rules/near.lua"
run 0 "$f" policy push "$tmp/pulled" --no-preview
run 0 "$f" policy set rules.near.scores '{"fra":2}'
run 1 grep -E 'no (allowed )?store' <<<"$err"
run 0 "$f" policy set rules.near.scores '{"fra":2,"asm":1}'
errs 'no store has the zone "asm"; they have: fra'
run 0 "$f" policy set rules.near.scores '{"far":2}'
errs 'no store has the zone "far"'
errs 'prefer_leader gives no allowed store a score above 0'
run 0 "$f" policy set placement.labels zoen
errs 'no store has the label "zoen"; they have: zone'

case_of 'the type of a parameter decides whether a rate is a text'
echo "return { merge = false, params = { a_bytes_per_s = { type = 'string', default = '', doc = 'a' },
  b_bytes_per_s = { type = 'number', default = 1, doc = 'b' } } }" >"$tmp/pulled/rules/rates.lua"
run 0 "$f" policy push "$tmp/pulled" --no-preview
run 0 "$f" policy set rules.rates.a_bytes_per_s 8MiB
run 0 "$f" policy set rules.rates.b_bytes_per_s 8MiB

case_of 'a warning of a plan that fails'
echo "return { api = 1, name = 'pd', version = '1', kind = 'placement',
  plan = function(view) return view:store(1) and not view:store(2) and error 'alone' or {} end }" >"$tmp/pulled/pd.lua"
run 0 "$f" policy push "$tmp/pulled" --no-preview
errs 'only urgent repairs go on: pd.lua:2: alone'
failing=$("$f" policy history -o json | grep -m1 -o '"revision": *[0-9]*' | grep -o '[0-9]*$')
run 0 "$f" policy rollback --to $((failing - 1))
run 1 "$f" policy rollback --to "$failing"
errs 'is saved, but its plans fail'

finish
