#!/usr/bin/env bash
# Tests the rolling upgrade from the third release to this version, on five nodes in three zones, with rules:
#   - The nodes get the new program one by one, and one goes back for a while. Clients see no error and no long pause.
#   - Rules of the release can be pushed at every step. Those that need version 4 are refused until the upgrade is final.
#     So are a history, larger transactions, and the writes for expiry that the release cannot apply.
#   - Upgraded nodes have a Redis port. Pub/sub works at once; keys are refused until the upgrade is final.
#   - Then 2+2+1 holds, serves through the loss of each zone, and holds again.
#
#   tests/upgrade/gate-upgrade-rules.sh [RELEASED_PROGRAM]     default: builds release 0.3 from the project's history, once
#
# PAUSE_MAX_MS (1000): the longest time that a request of the client may take.
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
[ -n "$released" ] || build_released 0.3
flotilla=$released
zones=('' a b c a b)

# push RULE: makes it the only rule.
push() {
    mkdir -p "$gate_dir/policy/rules"
    echo "return { $1 }" >"$gate_dir/policy/rules/only.lua"
    "$flotilla" policy push "$gate_dir/policy" --no-preview
}
rule_holds() { "$flotilla" policy rules -o json | tee "$gate_dir/rules" | grep '"holds": true' && ! grep '"holds": false' "$gate_dir/rules"; }
counts='voters = 5, min_per = { zone = { a = 2, b = 2, c = 1 } }'
# refuses_counts PATTERN
refuses_counts() { ! push "$counts" >"$gate_dir/refusal" 2>&1 && cat "$gate_dir/refusal" && grep -qE "$1" "$gate_dir/refusal"; }

cluster_new "$gate_dir" 5 "$gate_config" || die 'init failed'
for i in 1 2 3 4 5; do
    sed -i "s/cluster = { /cluster = { labels = 'zone=${zones[i]}', /" "$gate_dir/$i.lua"
    cluster_start $i || die "node $i did not start"
done
gate_until 'all regions are healthy' gate_is_healthy

gate_until 'a namespace for transactions' "$flotilla" namespace create app --mode txn
gate_until 'a key that expires' "$flotilla" -n app kv put brief v --ttl 1h
readarray -t large < <(printf 'put\n%064d\nv\n' {1..10000})
# refuses PATTERN ARGUMENT...
refuses() { ! "$current" -n app "${@:2}" >"$gate_dir/refusal" 2>&1 && grep -E "$1" "$gate_dir/refusal"; }
# refuses_newer_writes PATTERN
refuses_newer_writes() {
    refuses "$1" txn "${large[@]}" && refuses "$1" kv expire brief --never && refuses "$1" kv put brief v --keep-ttl
}
has_an_hour() { "$current" -n app kv ttl brief | grep -E '^3[0-6]..\.'; }

# redis_says PATTERN NODE ARGUMENT...
redis_says() {
    redis-cli -p "$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$gate_dir/$2.ready")" "${@:3}" >"$gate_dir/reply" 2>&1
    cat "$gate_dir/reply" && grep -qE "$1" "$gate_dir/reply"
}

# step PROGRAM NODE NAME
step() {
    sed -i '/^redis = /d' "$gate_dir/$2.lua" # the release refuses this option
    [ "$1" = "$released" ] || sed -i "/^return {/a redis = { address = '127.0.0.1:0' }," "$gate_dir/$2.lua"
    replace "$@"
    if [ "$1" = "$current" ]; then
        gate_until 'a Redis client is told what is missing' redis_says 'namespace create redis --mode redis' "$2" set k v
        gate_until 'and so is who follows that' refuses 'cluster finalize|not a valid mode' namespace create redis --mode redis
        gate_until 'a message is published' redis_says '^0$' "$2" publish step "$3"
    fi
    gate_until 'a rule of the release is pushed' push "scope = { prefix = '$3/' }, isolate = 'zone'"
    gate_until 'it holds' rule_holds
    gate_until 'min_per is refused' refuses_counts 'needs cluster version 4.*cluster finalize|no field "min_per"'
    gate_until 'newer writes are refused' refuses_newer_writes 'cluster finalize|1024 .txn_writes_max|newer than the node'
    gate_until 'a time to live is read' has_an_hour
}
readarray -t order < <(shuf -i 1-5)
step "$current" "${order[0]}" upgraded1
step "$current" "${order[1]}" upgraded2
step "$released" "${order[0]}" taken-back
for i in 0 2 3 4; do step "$current" "${order[i]}" "upgraded$((i + 3))"; done
gate_until 'the refusal says what to do' refuses_counts 'needs cluster version 4.*not finalized'
gate_until 'so does that of newer writes' refuses_newer_writes 'cluster finalize'
gate_until 'and that of a history' refuses 'cluster finalize' namespace alter app --history 1m
gate_until 'also for a new namespace' refuses 'cluster finalize' namespace create kept --mode txn --history 1m
gate_until 'and that of a newer parameter' refuses 'cluster finalize' policy set placement.leaders_per_min 5
gate_until 'the upgrade is final' "$flotilla" cluster finalize
gate_until 'a namespace for Redis' "$flotilla" namespace create redis --mode redis
for i in 1 2 3 4 5; do gate_until "node $i serves Redis" redis_says '^1$' "$i" rpush "list$i" v; done
gate_until 'a history is turned on' "$flotilla" namespace alter app --history 1m
gate_until 'a snapshot has the keys of the release' "$flotilla" -n app kv get brief --at now
gate_until 'a large transaction commits' "$flotilla" -n app txn "${large[@]}"
gate_until 'an expiry is removed' "$flotilla" -n app kv expire brief --never

gate_until 'min_per is pushed' push "$counts"
for zone in '1 4' '2 5' 3; do
    gate_until '2+2+1 holds' rule_holds
    gate_until 'all regions are healthy' gate_is_healthy
    gate_write "without${zone% *}" &
    for i in $zone; do cluster_kill "$i"; done
    wait $! || exit 1
    gate_until 'the other zones take writes' "$flotilla" kv put lost "$zone"
    for i in $zone; do cluster_start "$i" || die "node $i did not start again"; done
done
gate_until '2+2+1 holds' rule_holds
gate_until 'all regions are healthy' gate_is_healthy
for name in upgraded{1,2,3,5,6,7} taken-back without{1,2,3}; do gate_read "$name"; done
upgrade_compare_replicas
upgrade_check_logs "$gate_dir"/?.log

cluster_kill 1
sed -i '/^redis = /d' "$gate_dir/1.lua"
"$released" start --config "$gate_dir/1.lua" >"$gate_dir/said" 2>&1
grep -q "needs storage version $current_version" "$gate_dir/said" || die "the released program does not refuse the data: $(cat "$gate_dir/said")"
cluster_start 1 || die 'node 1 did not start again'
gate_end
