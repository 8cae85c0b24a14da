#!/usr/bin/env bash
# Cuts the power of two nodes while a region moves between them as data files, and at last after the drop of its
# namespace. The region must keep all rows, and the drop must free their space.
#
#   tests/power/copies.sh [ROUNDS [SEED]]      default: 3 rounds, seed 1
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../lib/gate.sh
. tests/lib/gate.sh
# shellcheck source=../lib/lone-region-lib.sh
. tests/lib/lone-region-lib.sh
rounds=${1:-3} RANDOM=${2:-1}
trap 'cluster_kill_all; disk_remove; gate_leave' EXIT
# shellcheck source=disk-lib.sh
. tests/power/disk-lib.sh "$gate_dir"

cut_soon() {
    sleep "$(printf '0.%03d' $((RANDOM % 700)))"
    "$program" cut "$mount" || exit 2
    cluster_kill_all
    { umount "$mount" && power_on; } || die 'the file system does not come back'
    for node in 1 2; do cluster_start $node || die "node $node does not start"; done
}

cluster_run "$mount" 2 "$gate_config"
sync -f "$mount" # the config files
write_lone_region
move_to 1
for ((round = 1; round <= rounds; round++)); do
    store=$((round % 2 + 1))
    is_on $store >/dev/null 2>&1 # begins the move
    cut_soon
    move_to $store
done
gate_until 'the namespace is dropped' "$flotilla" namespace drop large --yes
cut_soon
gate_until 'its space is free' is_space_free
gate_end
