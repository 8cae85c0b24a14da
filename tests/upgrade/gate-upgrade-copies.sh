#!/usr/bin/env bash
# Tests that the only replica of a large region moves between the fourth release and this version, in both directions,
# and as data files once the upgrade is final. Then its namespace is dropped, and the space must come back.
#
#   tests/upgrade/gate-upgrade-copies.sh [RELEASED_PROGRAM]     default: builds release 0.4 from the project's history, once
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
# shellcheck source=../lib/lone-region-lib.sh
. "$(dirname "$0")/../lib/lone-region-lib.sh"
[ -n "$released" ] || build_released 0.4
flotilla=$released
gate_begin 2

restart() {
    flotilla=$2
    cluster_kill "$1"
    cluster_start "$1" || die "node $1 does not start with $2"
}
has_ingested() { grep -qr external_sst_file --include='*.sst' "$gate_dir"; }
# Looks during the move: the compaction of 0.4's range tombstones may rewrite the file soon afterwards.
moves_as_files() { is_on 2 || true; has_ingested; }

write_lone_region
move_to 1
restart 2 "$current"
move_to 2 1 2
! has_ingested || die 'a store has ingested a file before the upgrade is final'
restart 2 "$released" # on a range that this version has deleted
move_to 2 1
restart 1 "$current"
restart 2 "$current"
gate_until 'the upgrade is final' "$current" cluster finalize
gate_until 'the region moves as files' moves_as_files
move_to 2
restart 2 "$current"
move_to 2 1
gate_until 'the namespace is dropped' "$current" namespace drop large --yes
gate_until 'its space is free' is_space_free
upgrade_check_logs "$gate_dir"/*.log
gate_end
