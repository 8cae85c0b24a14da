#!/usr/bin/env bash
# Tests the rolling upgrade from release 0.7 under load, while `backup follow` runs:
#   - All nodes are upgraded, go back, and are upgraded again. Clients see no error and no long pause.
#   - The `backup follow` processes of both releases continue each other's changes, also after `cluster finalize`.
#   - Restores have all rows that were written until their points in time, and no later ones.
#
#   tests/upgrade/gate-upgrade-follow.sh [RELEASED_PROGRAM]     default: builds release 0.7 from the project's history, once
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
[ -n "$released" ] || build_released 0.7
tmp=$gate_dir repo=$gate_dir/repo f=$released
# shellcheck source=../lib/follow-lib.sh
. "$root/tests/lib/follow-lib.sh"

declare -A ended # the time at which each phase has ended

end_phase() {
    ended[$1]=$(now)
    gate_until "the repository has the phase $1" has_reached "${ended[$1]}"
}
# roll PROGRAM PHASE
roll() {
    local node
    for node in $(shuf -i 1-3); do
        replace "$1" "$node" "$2$node"
        gate_until 'all regions are healthy' gate_is_healthy
    done
    end_phase "$2"
}
follow_with() {
    stop follower TERM
    f=$1
    start_follower --every 500ms
}
# restores PROGRAM PHASE NAME...: at the end of the phase the repository has exactly the rows of these names.
restores() {
    local flotilla=$1 name FLOTILLA_ENDPOINT
    { node_new "$tmp/restored-$2" "$gate_config" && node_start; } || die 'no node for the restore'
    gate_until 'the new node serves' "$1" store list
    "$1" restore "$repo" --at "${ended[$2]}" --timeout 60000 >"$tmp/said" 2>&1 || die "no restore of $2: $(cat "$tmp/said")"
    for name in "${@:3}"; do gate_read "$name"; done
    (($("$1" kv scan --limit 0 -o raw | grep -ac 'value .* of') == 3000 * ($# - 2))) || die "the restore of $2 has later rows"
    node_kill
}

flotilla=$released
gate_begin 3
gate_until 'all regions are healthy' gate_is_healthy
gate_until 'a repository' "$released" backup init "$repo" --keys "$tmp/keys"
gate_until 'a backup' "$released" backup run "$repo"
follow_with "$released"
end_phase empty

roll "$current" up
follow_with "$current"
roll "$released" back
restores "$released" back {up,back}{1..3}
follow_with "$released"
roll "$current" again
gate_until 'the upgrade is final' "$current" cluster finalize
gate_write final
end_phase final
follow_with "$current"
gate_write last
end_phase last
stop follower TERM

for name in {up,back,again}{1..3} final last; do gate_read "$name"; done
upgrade_compare_replicas
restores "$current" up up{1..3}
restores "$current" last {up,back,again}{1..3} final last
upgrade_check_logs "$gate_dir"/?.log

cluster_kill 1
"$released" start --config "$gate_dir/1.lua" >"$tmp/said" 2>&1
grep -q "needs storage version $current_version" "$tmp/said" || die "the release does not refuse the data: $(cat "$tmp/said")"
cluster_start 1 || die 'node 1 did not start again'
gate_end
