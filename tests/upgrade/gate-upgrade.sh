#!/usr/bin/env bash
# Tests the upgrade from release 0.7, here called the released version:
#   - The nodes of a running cluster get the new program one by one, in any order. Until the upgrade is finalized, they
#     can go back to the released program. Clients see no error and no long pause.
#   - After the upgrade the nodes are restarted one by one. Again clients see no error and no long pause.
#   - At the end the replicas are equal, and no node has logged an error.
# For clusters from below version 7, see gate-upgrade-unfinalized.sh and gate-upgrade-killed.sh.
#
#   tests/upgrade/gate-upgrade.sh [RELEASED_PROGRAM]      default: builds release 0.7 from the project's history, once
#
# PAUSE_MAX_MS (1000): the longest time that a request of the client may take.
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"

[ -n "$released" ] || build_released 0.7

# The rolling upgrade, with a client that must see neither an error nor a long pause.
flotilla=$released
gate_begin 4
# has_version VERSION: succeeds if all stores know this cluster version.
# shellcheck disable=SC2154 # gate_begin sets the ports
has_version() {
    local port
    for port in "${cluster_ports[@]}"; do
        "$flotilla" -e "127.0.0.1:$port" status -o json | jq -e ".cluster_version == $1" || return 1
    done
}
gate_until 'the released cluster has its version' has_version 7
gate_until 'all regions are healthy' gate_is_healthy

readarray -t order < <(shuf -i 1-4)
replace "$current" "${order[0]}" upgraded1
replace "$current" "${order[1]}" upgraded2
replace "$released" "${order[0]}" taken-back
replace "$current" "${order[2]}" upgraded3
flotilla=$current
"$flotilla" cluster finalize 2>"$gate_dir/said" && die 'the upgrade was finalized with released nodes'
replace "$current" "${order[0]}" upgraded4
replace "$current" "${order[3]}" upgraded5
gate_until 'all regions are healthy' gate_is_healthy
has_version 7 >/dev/null || die 'the cluster version has grown before the upgrade was finalized'
gate_until 'the upgrade is final' "$flotilla" cluster finalize
gate_until 'all stores have the new version' has_version "$current_version"

# The rolling restart. Now all nodes run this version.
# count_logged PATTERN: prints the number of lines with this pattern in the logs of all nodes.
count_logged() { cat "$gate_dir"/?.log | grep -cE "$1"; }
for node in "${order[@]}"; do
    replace "$current" "$node" "restarted$node"
    gate_until 'all regions are healthy' gate_is_healthy
done
for name in upgraded{1..5} taken-back restarted{1..4}; do gate_read "$name"; done
upgrade_compare_replicas
splits=$(count_logged 'a region was split') merges=$(count_logged 'two regions were merged')
snapshots=$(count_logged 'a snapshot of a region was installed')
echo "applied by the stores: splits $splits, merges $merges, snapshots $snapshots"
((splits && merges && snapshots)) || die 'void: one kind of change has never happened'

# After the upgrade, the released program must refuse to start on the data directory of a store.
cluster_kill 1
"$released" start --config "$gate_dir/1.lua" >/dev/null 2>"$gate_dir/said"
[ $? -eq 3 ] || die 'the released program opens a directory after the upgrade'
cluster_start 1 || die 'node 1 did not start again'
upgrade_check_logs "$gate_dir"/?.log
gate_end
