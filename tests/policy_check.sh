#!/usr/bin/env bash
# What `policy check` finds in rules, without a node.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=expect.sh
. tests/expect.sh
need_program
trap 'rm -rf "$tmp"' EXIT
own=$tmp/own
mkdir -p "$own/rules" "$own/rule"

# check CODE FIELDS: checks the folder with a rule whose scope the made-up cluster lacks.
check() {
    echo "return { scope = { namespace = 'far', prefix = 'eu/' }, $2 }" >"$own/rules/eu.lua"
    run "$1" "$flotilla" policy check "$own"
}

case_of 'every hook is called'
check 1 'prefer_leader = function(s) return s.lables.zone end'
errs 'rules/eu.lua:1:'
errs 'did you mean store.labels?'
check 1 'prefer_replica = function(s) return s.labels.zone end'
errs 'must return a finite number'
errs $'end }\n(in the dry run' # not in the quoted line
check 1 "isolate = 'rack', may_learn = function() end, may_hold = function(s) return s.zone end"
errs 'did you mean store.labels.zone?'
check 1 'split_key = function() return 1 end'
errs 'split_key must return a key'
check 1 "split_at = function() return { 'us/' } end"
errs 'outside of the scope'
check 0 'may_learn = function() return true end'
says 'may_learn has no effect'

case_of 'a rule outside of rules/'
check 0 'voters = 3'
run 0 "$flotilla" policy check "$own/rules"
says 'warning: eu.lua looks like a rule'
cp "$own/rules/eu.lua" "$own/rule"
check 0 'voters = 3'
says 'warning: rule/eu.lua looks like a rule'
check 0 "voters = require('rule.eu').voters"
[[ $out != *warning* ]] || failed "$out"

case_of "a pd.lua of one's own"
sed '/prefer/d' lua/pd.lua >"$own/pd.lua"
check 0 'voters = 3'
[[ $out != *note* ]] || failed "$out"
check 0 'prefer_leader = function() end'
says 'pd.lua must call round:preferences()'
finish
