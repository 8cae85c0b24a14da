#!/usr/bin/env bash
# Tests the upgrade from the first release, here called the released version:
#   - This version opens stored data of the released one. For stores that were killed, see gate-upgrade-killed.sh.
#   - The nodes of a running cluster get the new program one by one, in any order. Until the upgrade is finalized, they
#     can go back to the released program. Clients see no error and no long pause.
#   - After the upgrade the nodes are restarted one by one. Again clients see no error and no long pause.
#   - At the end the replicas are equal, and no node has logged an error.
#
#   scripts/gate-upgrade.sh [RELEASED_PROGRAM]      default: builds commit c9a489a from the project's history, once
#
# PAUSE_MAX_MS (1000): the longest time that a request of the client may take.
# FLOTILLA_SHARED (../shared): its folder `released` has data of released versions. With CI=true it must be there.
released=${1:-}
# shellcheck source=lib-upgrade.sh
. "$(dirname "$0")/lib-upgrade.sh"

# region ARGUMENT...: runs `flotilla region` as a job, because the shell runs no trap during a foreground command.
region() {
    "$flotilla" region "$@" &
    wait $!
}

# change_regions NAME: splits regions at keys NAME/..., and moves and merges them. Each command may fail. Run it in the
# background: SIGTERM ends it, and the command that is running.
change_regions() {
    local i id
    trap 'kill $(jobs -p) 2>/dev/null; wait; exit' TERM
    # This split keeps the keys of the steady client out of the right halves of merges. A right half accepts no writes
    # until its merge ends, which takes seconds if one of its stores is restarted meanwhile.
    region split "${1}0" >/dev/null 2>&1
    for ((i = 0; ; i++)); do
        # Both halves of a split have the same stores and the same leader, so they can be merged.
        region split -o json "$1/$(printf %05d $((i * 37 % 3000)))" >"$gate_dir/split"
        [ $((i % 2)) -eq 1 ] || region merge "$(sed -n 's/.*"region": *\([0-9]*\).*/\1/p' "$gate_dir/split")"
        id=$("$flotilla" region list -o raw | awk -F'\t' '{ print $3 }' | shuf -n 1)
        region transfer-leader "$id" $((i % 3 + 1))
        region move "$id" $((i % 3 + 1)) 4
    done >/dev/null 2>&1
}

check=${FLOTILLA_SHARED:-$root/../shared}/released/check.sh
if [ -f "$check" ]; then
    bash "$check" "$current" || die 'this version does not read the data of a released one'
elif [ "${CI:-}" = true ]; then
    die "there is no $check, which CI=true requires: set FLOTILLA_SHARED to the folder with released/"
else
    echo "SKIP: there is no $check, so the data of released versions is not opened"
fi

[ -n "$released" ] || build_released

# The rolling upgrade, with a client that must see neither an error nor a long pause.
pause_max_ms=${PAUSE_MAX_MS:-1000}
flotilla=$released
gate_begin 4
# The client starts only after the first election and two more seconds, so that it does not measure the pauses of the
# start. In its first two seconds, the released version delays writes for a second after a split or a leader transfer.
sleep 2

# leads_nothing STORE: succeeds if the store leads no region.
leads_nothing() {
    "$flotilla" region list -o json >"$gate_dir/regions" && ! grep -qE "\"leader\": *$1\b" "$gate_dir/regions"
}

# replace PROGRAM NODE NAME: stops the node cleanly and starts PROGRAM on its data. Meanwhile regions change, the rows
# NAME/... are written, and steady-client.lua runs. Exits if this client sees an error or a long pause.
# If $drain_first is true, drains the store before the stop, and undoes this after the start (docs/operations.md). The
# released version needs this, because it does not transfer its leaderships when it stops.
drain_first=true
replace() {
    local node=$2 name=$3 writer changer steady code
    rm -f "$gate_dir/stop"
    luajit "$root/scripts/steady-client.lua" "$FLOTILLA_ENDPOINT" 120 "$gate_dir/stop" >"$gate_dir/steady" 2>&1 &
    steady=$!
    gate_write "$name" &
    writer=$!
    flotilla=$1
    change_regions "$name" &
    changer=$!
    sleep 1
    if $drain_first; then
        gate_until "store $node is draining" "$flotilla" store drain "$node"
        gate_until "store $node leads no region" leads_nothing "$node"
    fi
    kill -TERM "${cluster_pids[node]}"
    wait "${cluster_pids[node]}" || die "node $node did not stop cleanly"
    cluster_start "$node" || die "node $node does not start with $1"
    if $drain_first; then
        sleep 1
        gate_until "store $node no longer drains" "$flotilla" store serve "$node"
    fi
    wait $writer || exit 1
    touch "$gate_dir/stop"
    wait $steady
    code=$?
    kill $changer 2>/dev/null
    wait $changer 2>/dev/null
    echo "$name, node $node: $(cat "$gate_dir/steady")"
    [ $code -eq 0 ] || die 'a request of the client has failed'
    [ "$(sed -n 's/.*longest pause \([0-9]*\) ms.*/\1/p' "$gate_dir/steady")" -le "$pause_max_ms" ] ||
        die "a request has waited longer than $pause_max_ms ms"
}

readarray -t order < <(shuf -i 1-4)
replace "$current" "${order[0]}" upgraded1
"$current" -e "127.0.0.1:${cluster_ports[order[0]]}" namespace create five --replicas 5 2>"$gate_dir/said" &&
    die 'a PD leader of the released version has ignored the number of replicas'
replace "$current" "${order[1]}" upgraded2
replace "$released" "${order[0]}" taken-back
replace "$current" "${order[2]}" upgraded3
flotilla=$current
"$flotilla" cluster finalize 2>"$gate_dir/said" && die 'the upgrade was finalized with released nodes'
replace "$current" "${order[0]}" upgraded4
replace "$current" "${order[3]}" upgraded5
gate_until 'all regions are healthy' gate_is_healthy
"$flotilla" namespace create spread --mode hash 2>"$gate_dir/said" && die 'a new mode was allowed before the upgrade was finalized'
grep -q 'cluster finalize' "$gate_dir/said" || die "the refusal does not say what to do: $(cat "$gate_dir/said")"
gate_until 'the upgrade is final' "$flotilla" cluster finalize
"$flotilla" namespace create spread --mode hash >/dev/null || die 'no new mode after the upgrade'

# The rolling restart. Now all nodes run this version, and regions are merged too.
drain_first=false
# count_logged PATTERN: prints the number of lines with this pattern in the logs of all nodes.
count_logged() { cat "$gate_dir"/?.log | grep -cE "$1"; }
misplaced_before=$(count_logged "$upgrade_misplaced_keys")
for node in "${order[@]}"; do
    replace "$current" "$node" "restarted$node"
    gate_until 'all regions are healthy' gate_is_healthy
done
for name in upgraded{1..5} taken-back restarted{1..4}; do gate_read "$name"; done
upgrade_compare_replicas
[ "$(count_logged "$upgrade_misplaced_keys")" -eq "$misplaced_before" ] ||
    die "without a released node: $upgrade_misplaced_keys"
splits=$(count_logged 'a region was split') merges=$(count_logged 'two regions (are one|were merged)')
snapshots=$(count_logged 'a copy of a region is here|a snapshot of a region was installed')
echo "applied by the stores: splits $splits, merges $merges, snapshots $snapshots"
((splits && merges && snapshots)) || die 'void: one kind of change has never happened'

# After the upgrade, the released program must refuse to start on the data directory of a store.
cluster_kill 1
"$released" start --config "$gate_dir/1.lua" >/dev/null 2>"$gate_dir/said"
[ $? -eq 3 ] || die 'the released program opens a directory after the upgrade'
cluster_start 1 || die 'node 1 did not start again'
upgrade_check_logs "$gate_dir"/?.log
gate_end
