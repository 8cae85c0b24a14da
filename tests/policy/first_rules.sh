#!/usr/bin/env bash
# A cluster that is founded with a rule in lua_dir, and whose store 1 then loses the label for which the rule forbids it.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
rule=$tmp/live/rules/eu.lua
mkdir -p "${rule%/*}"
echo "return { scope = { prefix = 'eu/' }, may_hodl = function(store) return store.labels.area ~= 'us' end }" >"$rule"
echo "return { prefer_replica = function(store) return store.id == 1 end }" >"${rule%/*}/home.lua"
cluster_new "$tmp" 2 "policy = { lua_dir = '$tmp/live', interval_ms = 500, params = { repair = { replicas = 1 } } },
  storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
sed -i "s/cluster = { /&labels = 'area=us', /" "$tmp/1.lua"
for i in 1 2; do cluster_start $i || die "node $i did not start"; done

has() { { grep -rlsaF "$2" "$tmp/$1" || true; } | grep .; }
# relabel LABELS: restarts store 1
relabel() {
    cluster_kill 1
    sed -i "s/labels = '[^']*'/labels = '$1'/" "$tmp/1.lua"
    cluster_start 1 || die 'node 1 did not start again'
}
is_quiet() { "$f" policy rules -o json >"$tmp/rules" && grep -q '"holds": true' "$tmp/rules" && ! grep -q 'new labels' "$tmp/rules"; }

case_of 'default takes no writes while the rules do not load'
run 3 "$f" --timeout 60000 kv put eu/anna secret
errs 'the rules in policy.lua_dir are not in force'
run 0 "$f" namespace waiting
says default

case_of 'its first write reaches no forbidden store'
sed -i s/may_hodl/may_hold/ "$rule"
until_does "$f" kv put eu/anna secret
run 0 has 2 secret

case_of 'a missing or misspelt label allows nothing'
relabel 'aera=us'
until_says 'store 1 no longer has area=us, and rule eu keeps its keys off it' "$f" cluster alerts -o json
relabel 'area=us'
until_does is_quiet
relabel 'area=su'
until_says 'new labels' "$f" policy rules
run 1 "$f" policy adopt
errs 'add --loosen-rules'
run 0 "$f" kv put eu/ben secret
run 1 has 1 secret

case_of 'until a person consents'
run 0 "$f" policy adopt --loosen-rules
until_does is_quiet
until_does has 1 secret
finish
