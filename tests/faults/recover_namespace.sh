#!/usr/bin/env bash
# Recovers region 1 from a replica that lacks the newest rows, so the cluster no longer knows a namespace. Another
# region still has the keys of this namespace. Backups must work all the same.
. "$(dirname "$0")/../lib/gate.sh"
gate_begin 3
cluster_join "$gate_dir" 4 "$gate_config" && cluster_start 4 || die 'node 4 did not join'
"$flotilla" region split m >"$gate_dir/split" || die 'no split'
right=$(awk '$1 == "new_region" { print $2 }' "$gate_dir/split")
# has_moved REGION TO TO TO FROM: succeeds if the region has three replicas (two commas in its list of stores), and none
# on store FROM. Otherwise asks for a move from store FROM to each store TO that has no replica, and fails.
has_moved() {
    local stores store
    stores=$("$flotilla" region list -o raw | awk -F'\t' -v id="$1" '$3 == id { print $8 }')
    case $stores in *$5*) ;; *) [ "$(tr -dc , <<<"$stores")" = ,, ] && return ;; esac
    for store in "$2" "$3" "$4"; do
        case $stores in *$store*) ;; *) "$flotilla" region move "$1" "$5" "$store" ;; esac
    done
    return 1
}
# Each try checks both regions: the policies may move the first one again while the second one moves.
both_have_moved() { has_moved 1 1 2 3 4 && has_moved "$right" 2 3 4 1; }
gate_until 'region 1 is on the first three stores, and the other region on the last three' both_have_moved
# Store 1 is down while the namespace is created. Then stores 2 and 3 are lost. What remains is an outdated replica of
# region 1 on store 1, without the namespace, and a current replica of the other region on store 4, with its key.
cluster_kill 1
gate_until 'there is a namespace' "$flotilla" namespace create late
gate_until 'it has a key' "$flotilla" -n late kv put k v
"$flotilla" kv put z kept || die 'no put'
sleep 0.5 # the last writes reach all stores
cluster_kill 2
cluster_kill 3
cluster_start 1

export FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[1]},127.0.0.1:${cluster_ports[4]}
echo no | "$flotilla" recover --lost 2,3 >"$gate_dir/plan" 2>"$gate_dir/said" && die 'it did not wait for the number of the plan'
number=$(sed -n 's/.*This is plan \([0-9a-f]*\)\..*/\1/p' "$gate_dir/said")
"$flotilla" recover --lost 2,3 --yes "$number" >/dev/null 2>"$gate_dir/said" || die "not recovered: $(cat "$gate_dir/said")"
gate_until 'no region lacks anything' gate_is_healthy
"$flotilla" -n late kv get k >/dev/null 2>&1 && die 'the namespace was not lost: this test needs another order of events'

"$flotilla" backup create "$gate_dir/full" 2>"$gate_dir/said" || die "no backup: $(cat "$gate_dir/said")"
grep -q 'lacks the keys of namespace' "$gate_dir/said" || die "the backup does not say what it lacks: $(cat "$gate_dir/said")"
"$flotilla" kv put z changed || die 'no put'
"$flotilla" backup create "$gate_dir/next" --since "$gate_dir/full" 2>"$gate_dir/said" || die "no incremental backup: $(cat "$gate_dir/said")"
"$flotilla" restore "$gate_dir/full" "$gate_dir/next" --namespace default --as copy 2>"$gate_dir/said" || die "not restored: $(cat "$gate_dir/said")"
has_copy() { [ "$("$flotilla" -n copy kv get z)" = changed ]; }
gate_until 'the restored key is there' has_copy
gate_end
