#!/usr/bin/env bash
# Tests that the only replica of a large region moves between the fourth release and this version, in both directions,
# and as data files once the upgrade is final. Then its namespace is dropped, and the space must come back.
#
#   tests/gate-upgrade-copies.sh [RELEASED_PROGRAM]     default: builds commit e2913320 from the project's history, once
released=${1:-}
# shellcheck source=lib-upgrade.sh
. "$(dirname "$0")/lib-upgrade.sh"
[ -n "$released" ] || build_released e2913320
flotilla=$released
gate_begin 2

restart() {
    flotilla=$2
    cluster_kill "$1"
    cluster_start "$1" || die "node $1 does not start with $2"
}
region_id() { "$current" -n large region find k -o json | jq .id; }
stores() { "$current" region list -o raw | awk -F'\t' -v id="$(region_id)" '$3 == id { gsub(/[^0-9,]/, "", $8); print $8 }'; }
has_one_replica() { [[ $(stores) = ? ]]; }
is_on() { [ "$(stores)" = "$1" ] || { "$current" region move "$(region_id)" $((3 - $1)) "$1" && false; }; }
has_all_rows() { "$current" -n large kv scan --limit 100000 -o raw | cmp - "$gate_dir/rows"; }
move_to() {
    for store in "$@"; do
        gate_until "the region is on store $store" is_on "$store"
        gate_until "store $store has all rows" has_all_rows
    done
}
has_ingested() { grep -qr external_sst_file --include='*.sst' "$gate_dir"; }
is_space_free() { [ -z "$(find "$gate_dir" -name '*.sst' -size +1M)" ]; }

gate_until 'a namespace' "$flotilla" namespace create large --replicas 1
head -c 9000000 /dev/urandom | base64 -w 1000 | awk '{ printf "k%05d\t%s\n", NR, $0 }' >"$gate_dir/rows"
gate_until 'the rows are written' "$flotilla" -n large kv load --no-header --separator tab "$gate_dir/rows"
gate_until 'the region has one replica' has_one_replica
move_to 1
restart 2 "$current"
move_to 2 1 2
! has_ingested || die 'a store has ingested a file before the upgrade is final'
restart 2 "$released" # on the range tombstones of this version
move_to 2 1
restart 1 "$current"
restart 2 "$current"
gate_until 'the upgrade is final' "$current" cluster finalize
move_to 2
has_ingested || die 'the region has not moved as files'
restart 2 "$current"
move_to 2 1
gate_until 'the namespace is dropped' "$current" namespace drop large --yes
gate_until 'its space is free' is_space_free
upgrade_check_logs "$gate_dir"/*.log
gate_end
