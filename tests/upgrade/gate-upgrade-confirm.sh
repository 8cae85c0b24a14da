#!/usr/bin/env bash
# Replicas confirm copies and backups from cluster version 6 on. Tests that both work beside stores of the fifth release,
# unconfirmed, and that the program of that release makes backups of the upgraded cluster.
#
#   tests/upgrade/gate-upgrade-confirm.sh [RELEASED_PROGRAM]     default: builds release 0.5 from the project's history, once
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
[ -n "$released" ] || build_released 0.5

restart() {
    flotilla=$current
    cluster_kill "$1"
    cluster_start "$1" || die "node $1 does not start with this version"
}
leads() { "$current" region transfer-leader 1 "$1"; "$current" region show 1 -o json | grep -qE "\"leader\": *$1\b"; }
# back_up PROGRAM
back_up() { "$1" backup create "$gate_dir/backup" 2>"$gate_dir/summary" && grep -q ' 3000 rows' "$gate_dir/summary"; }
is_confirmed() { back_up "$current" && ! grep -q unconfirmed "$gate_dir/summary"; }
has_moved() { ! "$current" region list -o raw | cut -f8 | grep -qw "$1"; }
move() {
    gate_until "a move from store $1 begins" "$current" region move 1 "$1" "$2"
    gate_until "store $1 has no replica" has_moved "$1"
}
count_unconfirmed_copies() { cat "$gate_dir"/*.log | grep -c 'a snapshot is unconfirmed'; }

flotilla=$released
gate_begin 3
gate_until 'the policies pause' "$released" policy pause
gate_write rows
{ cluster_join "$gate_dir" 4 "$gate_config" && cluster_start 4; } || die 'node 4 did not join'
restart 1
restart 2
for store in 3 1; do
    gate_until "store $store leads" leads $store
    gate_until 'a backup of a mixed cluster' back_up "$current"
    grep -q unconfirmed "$gate_dir/summary" || die 'the backup of a mixed cluster does not say that it is unconfirmed'
    gate_until 'a backup of a mixed cluster by the release' back_up "$released"
done
move 2 4
copies=$(count_unconfirmed_copies)
((copies > 0)) || die 'the copy in a mixed cluster does not say that it is unconfirmed'

restart 3
restart 4
# A store that has only just stopped does not keep the others from finalizing, and the operator must learn that.
has_noted() { "$current" cluster alerts | grep "$1"; }
gate_until 'store 1 leads' leads 1
gate_until 'the stores can go back' has_noted "All stores run version $current_version"
cluster_kill 4
"$current" cluster finalize 2>"$gate_dir/refusal" && die 'the upgrade was finalized without store 4'
grep -q 'finalizing has begun' "$gate_dir/refusal" || die "finalize says: $(cat "$gate_dir/refusal")"
gate_until 'an alert says so too' has_noted 'downgrade no store'
cluster_start 4 || die 'node 4 does not start again'
gate_until 'the upgrade is final' "$current" cluster finalize
gate_until 'a confirmed backup' is_confirmed
gate_until 'a backup by the release' back_up "$released"
gate_until 'store 1 leads' leads 1
move 4 2
(($(count_unconfirmed_copies) == copies)) || die 'a copy after the upgrade is unconfirmed'
gate_read rows
upgrade_check_logs "$gate_dir"/*.log
gate_end
