#!/usr/bin/env bash
# Tests the upgrade from the first release, here called the released version:
#   - Nodes of the released version are killed while regions are split, merged and moved. This version opens their data.
#   - The nodes of a running cluster get the new program one by one, in any order. Until the upgrade is finalized, they
#     can go back to the released program. Clients see no error and no long pause.
#   - After the upgrade the nodes are restarted one by one. Again clients see no error and no long pause.
#
#   scripts/gate-upgrade.sh [RELEASED_PROGRAM]      default: builds commit c9a489a from the project's history, once
#
# PAUSE_MAX_MS (1000): the longest time that a request of the client may take.
# FLOTILLA_SHARED (../shared): its folder `released` has data of released versions. With CI=true it must be there.
released=${1:-}
# shellcheck source=gate.sh
. "$(dirname "$0")/gate.sh"
root=$(cd "$(dirname "$0")/.." && pwd)
current=$flotilla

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
    for ((i = 0; ; i++)); do
        region split "$1/$(printf %05d $((i * 37 % 3000)))"
        id=$("$flotilla" region list -o raw | awk -F'\t' '{ print $3 }' | shuf -n 1)
        region transfer-leader "$id" $((i % 3 + 1))
        [ $((i % 2)) -eq 0 ] || region merge "$id"
        region move "$id" $((i % 3 + 1)) 4
    done >/dev/null 2>&1
}

can_be_read() (gate_read "$1") # a subshell, because gate_read exits on failure and the first tries may fail

check=${FLOTILLA_SHARED:-$root/../shared}/released/check.sh
if [ -f "$check" ]; then
    bash "$check" "$current" || die 'this version does not read the data of a released one'
elif [ "${CI:-}" = true ]; then
    die "there is no $check, which CI=true requires: set FLOTILLA_SHARED to the folder with released/"
else
    echo "SKIP: there is no $check, so the data of released versions is not opened"
fi

[ -n "$released" ] || build_released
flotilla=$released
gate_begin 4

for name in one two three; do
    gate_write "$name" &
    writer=$!
    change_regions "$name" &
    changer=$!
    wait $writer || exit 1
    kill $changer 2>/dev/null
    wait $changer 2>/dev/null
    cluster_kill_all
    # After "one" and "two" the released version is restarted. This version starts only after "three", when the logs
    # are longer.
    [ "$name" != three ] || flotilla=$current
    for i in 1 2 3 4; do cluster_start "$i" || die "node $i does not open the data of the released version"; done
    for seen in one two three; do
        gate_until "$seen can be read" can_be_read "$seen"
        [ "$seen" != "$name" ] || break
    done
done
echo "opened: data of nodes that were killed while their regions changed"

# The rolling upgrade, with a client that must see neither an error nor a long pause.
pause_max_ms=${PAUSE_MAX_MS:-1000}
cluster_kill_all
rm -rf "${gate_dir:?}"/*
cluster_ports=() cluster_pids=()
flotilla=$released
cluster_new "$gate_dir" 4 "$gate_config" || die 'init failed'
for i in 1 2 3 4; do cluster_start "$i" || die "node $i did not start"; done
# The client starts only after the first election and two more seconds, so that it does not measure the pauses of the
# start. In its first two seconds, the released version delays writes for a second after a split or a leader transfer.
cluster_leader >/dev/null || die 'the new cluster has no leader'
sleep 2
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$root/build/release/lib/libflotilla.so}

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
for node in "${order[@]}"; do
    replace "$current" "$node" "restarted$node"
    gate_until 'all regions are healthy' gate_is_healthy
done
for name in upgraded{1..5} taken-back restarted{1..4}; do gate_read "$name"; done

# After the upgrade, the released program must refuse to start on the data directory of a store.
cluster_kill 1
"$released" start --config "$gate_dir/1.lua" >/dev/null 2>"$gate_dir/said"
[ $? -eq 3 ] || die 'the released program opens a directory after the upgrade'
cluster_start 1 || die 'node 1 did not start again'
grep -hE 'different rows|store has failed' "$gate_dir"/*.log && die 'a node reports an error'
gate_end
