#!/usr/bin/env bash
# One rule for a family of namespaces, on two real nodes. All keys begin on store 1, and those of tenants belong on store 2.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
cluster_new "$tmp" 2 "policy = { params = { repair = { replicas = 1 } } }, storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," ||
    die 'init failed'
for i in 1 2; do cluster_start $i || die "node $i did not start"; done

# rules PATTERN
rules() {
    mkdir -p "$tmp/policy/rules"
    echo "return { scope = { namespace = '$1' }, exclusive = true, may_hold = function(store) return store.id == 2 end }" \
        >"$tmp/policy/rules/tenants.lua"
}
# holds MEMBERS: checks that the rule holds now, without waiting
holds() {
    run 0 "$f" policy rules -o json
    says "tenant-* ($1)"
    run 1 grep '"holds": false' <<<"$out"
}

case_of 'a Lua pattern is refused'
rules 'tenant%-.*'
run 1 "$f" policy check "$tmp/policy"
errs 'rules/tenants.lua:1: no namespace has "%" in its name: a pattern is a glob'

case_of 'a family may have no member yet'
rules 'tenant-*'
until_says 'no namespace matches tenant-* yet' "$f" policy preview "$tmp/policy"
run 0 "$f" policy push "$tmp/policy" --no-preview

case_of '--wait returns when the rule holds for the new member'
run 0 "$f" namespace create tenant-a --wait
holds '1 namespace'
run 0 "$f" namespace create tenant-b --mode hash --buckets 4 --replicas 1 --wait
holds '2 namespaces'

case_of 'so does a restore'
run 0 "$f" -n tenant-a kv put k v
run 0 "$f" backup create "$tmp/backup"
run 0 "$f" restore "$tmp/backup" --namespace tenant-a --as tenant-c
errs 'waiting for'
holds '3 namespaces'
run 0 "$f" -n tenant-c kv get k
is v

case_of '--wait fails if the rule cannot hold for the new member, but not for the fault of another one'
run 1 "$f" namespace create tenant-big --replicas 2 --wait
errs 'could reach stores that a rule forbids: rule tenants cannot hold: rules/tenants.lua:1: for tenant-big: 2 voters are needed'
run 0 "$f" namespace create tenant-d --wait
finish
