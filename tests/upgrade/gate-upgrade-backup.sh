#!/usr/bin/env bash
# Redis keys have new rows from cluster version 5 on, which the fourth release misreads. Tests that a backup made before
# the upgrade is final goes back to that release, and that a later one is refused there, by both programs.
#
#   tests/upgrade/gate-upgrade-backup.sh [RELEASED_PROGRAM]     default: builds release 0.4 from the project's history, once
released=${1:-}
# shellcheck source=../lib/gate.sh
. "$(dirname "$0")/../lib/gate.sh"
[ -n "$released" ] || build_released 0.4
current=$flotilla
gate_config+=" redis = { address = '127.0.0.1:0' },"

redis() { redis-cli -e -p "$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$cluster_dir/1.ready")" "$@"; }
has_field() { [ "$(redis hget "$1" name)" = Ada ]; }
# refused PROGRAM TEXT
refused() {
    "$1" restore "$gate_dir/after.backup" --namespace redis 2>"$gate_dir/said" &&
        die "$1 has restored the new rows, and HGET returns \"$(redis hget after name)\""
    grep -q "$2" "$gate_dir/said" || die "$1 refuses for another reason: $(cat "$gate_dir/said")"
}

flotilla=$released
cluster_run "$gate_dir/upgraded" 1 "$gate_config"
gate_until 'a namespace for Redis' "$flotilla" namespace create redis --mode redis
cluster_stop || die 'the release did not exit cleanly'
flotilla=$current
cluster_start 1 || die 'the node did not start again'
gate_until 'a hash is written' redis hset before name Ada
gate_until 'a backup before the upgrade is final' "$current" backup create "$gate_dir/before.backup"
gate_until 'the upgrade is final' "$current" cluster finalize
is_packed() { redis del after && redis hset after name Ada && [ "$(redis object encoding after)" = listpack ]; }
gate_until 'a hash is packed' is_packed
gate_until 'a backup afterwards' "$current" backup create "$gate_dir/after.backup"
gate_until 'its own cluster takes it' "$current" restore "$gate_dir/after.backup" --namespace redis --as copy
cluster_stop || die 'the node did not exit cleanly'

flotilla=$released
cluster_run "$gate_dir/released" 1 "$gate_config"
gate_until 'the release can restore' "$released" restore "$gate_dir/before.backup" --namespace redis --as probe
refused "$released" 'use a newer version of flotilla'
refused "$current" 'need cluster version 5'
gate_until 'the earlier backup is restored' "$released" restore "$gate_dir/before.backup" --namespace redis
gate_until 'the release reads its hash' has_field before
gate_end
