#!/usr/bin/env bash
# The `restore --follow` processes of release 0.6 and of this version take a standby over from each other in each phase, while its
# store is upgraded and finalized. The process that was taken over resumes afterwards.
#
#   tests/upgrade/gate-upgrade-standby.sh [RELEASED_PROGRAM]     default: builds release 0.6 from the project's history, once
# shellcheck disable=SC2119,SC2034
released=${1:-}
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
[ -n "$released" ] || build_released 0.6
repo=$tmp/repo current=$flotilla flotilla=$released f=$released suspended=''
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/standby-lib.sh
. tests/lib/standby-lib.sh
clean_up() { stop follower; stop standby; stop suspended; stop proxy; }

# change NAME: replaces a namespace, and writes to the others
change() {
    local name
    run 0 "$f" namespace drop "$last" --yes
    run 0 "$f" namespace create "$1"
    for name in default orders "$1"; do run 0 "$f" kv put -n "$name" "$1" 1; done
    run 0 "$f" kv delete "$last"
    last=$1
    until_does has_reached "$(now)"
}

# take_over PROGRAM: follows until the standby has all, and then resumes the suspended process
take_over() {
    suspended=$standby
    mv "$tmp/standby" "$tmp/suspended"
    f=$1 start_standby
    until_does has_reached "$(now)" -e "$second"
    stop standby
    cp "$tmp/standby" "$tmp/said" && mv "$tmp/suspended" "$tmp/standby"
    standby=$suspended suspended=''
    resume_standby
}

# In a copy of the repository, the change files have a gap, and the backup after it is corrupt. The standby must keep its data.
survives_a_corrupt_backup() {
    local standby repo=$tmp/corrupt before
    until_does has_reached "$(now)"
    cp -a "$tmp/repo" "$repo"
    find "$repo/changes" -type f -name '*[0-9]' | sort | head -n -1 | xargs rm
    run 0 "$f" backup run "$repo" --full
    printf xxxx | dd of="$(find "$repo" -name '*.data.0' | sort | tail -1)" bs=1 seek=100 conv=notrunc status=none
    before=$(in_standby namespace list -o raw | grep orders)
    "$current" -e "$second" restore "$repo" --follow >"$tmp/said" 2>&1 &
    standby=$!
    until_says 'its files were changed' cat "$tmp/said"
    stop standby
    run 0 in_standby namespace list -o raw && says "$before"
    run 0 state_is '.phase == "following"'
}

cluster_run "$tmp/first" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
last=a
for name in orders a; do until_does "$f" namespace create $name; done
for name in default orders a; do run 0 "$f" kv put -n $name a 1; done
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
start_follower --every 500ms
until_says 'is verified' cat "$tmp/follower"
new_second_cluster second

case_of 'the release was loading, on its own store'
start_standby_until restoring-orders backup.record_standby
take_over "$current"

case_of 'it was within a piece of changes, on a store that is not finalized'
first=$FLOTILLA_ENDPOINT
run 0 node_stop
flotilla=$current node_start || die 'the standby did not start'
FLOTILLA_ENDPOINT=$first second=$endpoint
until_does in_standby store list
change b
start_standby_until namespace.drop
run 0 state_is '.done != .begun'
survives_a_corrupt_backup
take_over "$current"
run 1 grep 'loading the backup' "$tmp/said"

case_of 'this version loads a backup there, and the release continues its piece of changes'
lose_changes change c
f=$current start_standby
until_says 'is loaded' cat "$tmp/standby"
until_does has_reached "$(now)" -e "$second"
stop standby
until_does "$current" -e "$second" cluster finalize
change d
f=$current start_standby_until namespace.drop
take_over "$released"
run 1 grep 'loading the backup' "$tmp/said"

case_of 'the release has begun a promotion'
standby_options=(--promote --as-is)
start_standby_until promoting namespace.list
run 0 "$current" -e "$second" restore "$tmp/lost" --promote --as-is
run 0 diff <(dump) <(dump -e "$second")
[ "$failures" = 0 ] || tail -n 30 "$tmp/follower" "$tmp/said" "$tmp/standby"
finish
