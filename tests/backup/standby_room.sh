#!/usr/bin/env bash
# A standby whose disk has no room for a backup beside its data keeps that data, alerts, and goes on when there is room. Exits with 77
# where the test cannot mount a file system.
# shellcheck disable=SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo disk=$tmp/second
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/standby-lib.sh
. tests/lib/standby-lib.sh
clean_up() { stop follower; stop standby; stop proxy; node_kill; ! mountpoint -q "$disk" || umount -l "$disk"; }
mkdir "$disk"
mount -t tmpfs -o size=400M tmpfs "$disk" 2>/dev/null || { echo 'SKIP: standby_room: could not mount a file system'; exit 77; }

# leave_free MIB: returns when the store has reported about that much. Its reserve is 200 MiB.
leave_free() {
    local bytes=$(($(stat -c %s "$disk/filler") + $(df -B1 --output=avail "$disk" | tail -1) - ($1 << 20)))
    run 0 truncate -s $bytes "$disk/filler"
    run 0 fallocate -l $bytes "$disk/filler"
    until_does reports_free "$1"
}
reports_free() { in_standby store list -o json | jq -e ".[0].available_bytes / 1048576 - $1 | fabs < 20"; }
generations() { in_standby namespace list -o raw | grep -o 'restoring-[a-z0-9-]*' | xargs; }
go_on() { rm "$tmp/held"; kill -CONT "$standby"; }
change() { for name in default orders; do run 0 "$f" kv put -n $name new 2; done; }

cluster_run "$tmp/first" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
until_does "$f" namespace create orders
for name in default orders; do run 0 "$f" kv put -n $name old 1; done
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
start_follower --every 500ms
until_says 'is verified' cat "$tmp/follower"

case_of 'a standby does not begin a row that is too large for its log, and can be promoted'
segment_bytes=1MiB new_second_cluster small
start_standby
until_says 'is loaded' cat "$tmp/standby"
run 0 "$f" kv load -n orders <(printf '{"key_text":"large","value_text":"%01048576d"}\n' 0)
until_says 'raise storage.segment_bytes' in_standby backup status
stop standby
run 0 in_standby restore "$tmp/lost" --promote --as-is
run 0 in_standby kv get -n orders old && is 1
node_kill

first=$FLOTILLA_ENDPOINT
node_new "$disk" "storage = { ballast_bytes = 0, segment_bytes = '4MiB', disk_reserve_percent = 50 }," && node_start || exit 2
second=$endpoint FLOTILLA_ENDPOINT=$first
until_does in_standby store list
start_standby
until_does has_reached "$(now)" -e "$second"
stop standby
old=$(generations)
touch "$disk/filler"
lose_changes change

# The store takes the rows of the first load, and refuses those of the second.
for free in 170 50; do
    case_of "a load that meets a disk with $free MiB free is removed"
    start_standby_until policy.pending
    leave_free $free
    go_on
    until_says 'no room for newer data' in_standby backup status
    run 1 in_standby backup status -o json
    run 0 jq -ne "$out | has(\"not_promotable\") | not"
    out=$(generations) && is "$old"
    run 0 state_is '.phase == "following" and .done == .begun'
    stop standby
    leave_free 300
done

case_of 'a switch that meets a full disk alerts, and finishes within half of the reserve'
start_standby_until restoring-default staging namespace.drop
leave_free 50
go_on
until_says 'no room to finish' in_standby backup status
run 1 in_standby backup status
leave_free 170
until_does state_is '.phase == "following" and .journal == null'
leave_free 300
until_does has_reached "$(now)" -e "$second"
dump >"$tmp/loaded"

case_of 'it takes no changes that may not fit, and is promoted on a full disk'
leave_free 50
run 0 "$f" kv put later 1
until_says 'no room for newer data' in_standby backup status
run 0 in_standby restore "$tmp/lost" --promote --as-is
run 0 diff -q "$tmp/loaded" <(dump -e "$second")
[ "$failures" = 0 ] || tail -n 30 "$tmp/standby"
finish
