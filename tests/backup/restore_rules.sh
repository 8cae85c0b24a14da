#!/usr/bin/env bash
# Rows are not restored without their hard rule, also if it allows all present stores, or if the backup could not save it.
# shellcheck disable=SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
clean_up() { stop follower; node_kill; }

in_second() { "$f" -e "$second" "$@"; }
# rule FOLDER NAME NAMESPACE AREA
rule() {
    mkdir -p "$tmp/$1/rules"
    echo "return { scope = { namespace = '$3' }, may_hold = function(store) return store.labels.area ~= '$4' end }" >"$tmp/$1/rules/$2.lua"
}
new_site() {
    new_second_cluster "$1" "policy = { interval_ms = 500, params = { repair = { replicas = 1 } } },"
    until_does in_second policy preview --replay none
}
has_saved_rule() { rm -rf "$tmp/saved" && "$f" restore "$repo" --scripts "$tmp/saved" && [ -e "$tmp/saved/rules/$1.lua" ]; }

rule folder carts carts moon
cluster_run "$tmp/first" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
    policy = { lua_dir = '$tmp/folder', watch = false, interval_ms = 500, params = { repair = { replicas = 1 } } },"
until_does "$f" namespace create carts
until_does "$f" namespace create orders
run 0 "$f" namespace create other
until_does "$f" kv put -n orders 1 tea
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
start_follower --every 500ms
until_says 'it goes on' cat "$tmp/follower"

case_of 'a new rule of lua_dir reaches the change files'
rule folder eu orders us
run 0 "$f" policy reload
until_does has_saved_rule eu
stop follower
run 0 "$f" backup create "$tmp/all"

case_of 'a backup through a gateway is whole only if its lua_dir has the rules in force'
rule outdated carts carts moon
cluster_gateway 2 "policy = { lua_dir = '$tmp/outdated', watch = false },"
gateway=127.0.0.1:${cluster_ports[2]}
until_does "$f" -e "$gateway" kv get -n orders 1
run 1 "$f" -e "$gateway" backup create "$tmp/of-outdated" && errs 'lacks hard rules'
rule outdated eu orders us
run 0 "$f" -e "$gateway" policy reload
run 0 "$f" -e "$gateway" backup create "$tmp/of-gateway"
cluster_kill 2

case_of 'a cluster with its own policy needs the rule, although that allows all its stores'
new_site second
run 1 in_second restore "$tmp/all" --namespace orders && errs 'rule eu of the backup' && errs 'joins later' && errs --ignore-rules
run 0 in_second restore "$tmp/all" --namespace other
run 0 in_second namespace drop other --yes
rule own carts carts moon
rule own unrelated orders moon
run 0 in_second policy push "$tmp/own" --yes --no-preview
run 1 in_second restore "$tmp/all" && errs 'rule eu of the backup' && errs 'joins later'
rule own renamed orders us
run 0 in_second policy push "$tmp/own" --yes --no-preview
run 0 in_second restore "$tmp/all"
run 0 in_second kv get -n orders 1 && is tea

case_of 'a backup is incomplete while a rule is in force whose file has vanished'
rm "$tmp/folder/rules/eu.lua"
run 0 "$f" policy reload
until_says 'put the rule back' bash -c "'$f' policy rules | tr A-Z a-z"
run 1 "$f" backup create "$tmp/lacking" && errs 'lacks hard rules'
run 1 "$f" backup run "$repo" --key "$tmp/keys/backup.key" && errs 'lacks hard rules'

case_of 'only a cluster that has the rule takes it'
rule own eu orders us
run 0 in_second policy push "$tmp/own" --yes --no-preview
run 0 in_second restore "$tmp/lacking" --namespace orders --as orders-old
new_site third
run 1 in_second restore "$tmp/lacking" && errs 'may lack the hard rule' && errs --ignore-rules
run 1 in_second restore "$repo" --follow && errs 'may lack the hard rule' && errs --ignore-rules

case_of 'the backups are whole again when the rule is given up'
run 0 "$f" policy adopt --loosen-rules
until_does "$f" backup create "$tmp/looser"
run 0 in_second restore "$tmp/looser"
finish
