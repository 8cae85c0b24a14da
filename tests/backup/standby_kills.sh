#!/usr/bin/env bash
# A standby can be promoted without its repository wherever its process has stopped, and that process does no harm when it resumes.
# Each case begins with a copy of the same standby.
# shellcheck disable=SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/standby-lib.sh
. tests/lib/standby-lib.sh
clean_up() { stop follower; stop standby; stop proxy; }

begin_with_copy() {
    local first=$FLOTILLA_ENDPOINT
    node_kill
    rm -r "$node_dir/data" && cp -a "$tmp/copy" "$node_dir/data"
    node_start || die 'the standby did not start'
    FLOTILLA_ENDPOINT=$first second=$endpoint
    until_does in_standby store list
}

# promotes_to FILE
promotes_to() {
    run 0 in_standby restore "$tmp/lost" --promote --as-is
    resume_standby
    run 0 diff "$1" <(dump -e "$second")
}

cluster_run "$tmp/first" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
for name in orders doomed; do until_does "$f" namespace create $name; done
for key in kept changed deleted; do
    for name in default orders doomed; do run 0 "$f" kv put -n $name $key 1; done
    run 0 "$f" kv cas "versioned-$key" --expect 0 1
done
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
start_follower --every 500ms
until_says 'is verified' cat "$tmp/follower"
new_second_cluster second

case_of 'the status says that a standby without a backup cannot be promoted'
start_standby_until policy.pending
run 1 in_standby backup status -o json && says '"not_promotable"'
run 3 in_standby restore "$tmp/lost" --promote --as-is
resume_standby
start_standby
until_does has_reached "$(now)" -e "$second"
stop standby
run 0 node_stop
cp -a "$node_dir/data" "$tmp/copy"
dump >"$tmp/old"

case_of 'within a piece of changes that drops and creates namespaces'
run 0 "$f" namespace drop doomed --yes
run 0 "$f" namespace create added
for name in default orders added; do run 0 "$f" kv put -n $name changed 2; done
until_does has_reached "$(now)"
dump >"$tmp/later"
begin_with_copy
start_standby_until namespace.drop backup.record_standby
run 0 state_is '.done != .begun'
run 0 in_standby backup status
promotes_to "$tmp/later"

case_of 'beside the old data, while it loads a backup'
change() {
    run 0 "$f" kv delete deleted
    run 0 "$f" kv delete --cas versioned-deleted
    run 0 "$f" kv cas versioned-changed --expect 1 3
    for name in default orders; do run 0 "$f" kv put -n $name new 3; done
}
lose_changes change
dump >"$tmp/new"
begin_with_copy
start_standby_until restoring-default restoring-orders
run 1 in_standby restore "$tmp/lost" --promote --as-is --stopped-at "$(now)" && errs 'writes were stopped at'
run 2 in_standby restore "$tmp/lost" --promote --as-is --stopped-at=-5m
promotes_to "$tmp/later"

case_of 'just before the switch'
begin_with_copy
start_standby_until restoring-default staging
promotes_to "$tmp/later"

case_of 'after the switch, while "default" is empty'
begin_with_copy
start_standby_until is_cleared backup.record_standby
promotes_to "$tmp/new"

case_of 'a planned promotion does without no namespace'
begin_with_copy
run 0 in_standby namespace drop "$(in_standby namespace list -o raw | grep -o 'restoring-orders-[0-9a-f]*')" --yes
run 1 in_standby restore "$tmp/lost" --promote --as-is --stopped-at 2020-01-01T00:00:00Z && errs 'lacks the namespace "orders"'

case_of 'a backup from after the stop proves nothing about it'
begin_with_copy
run 0 in_standby restore "$tmp/lost" --promote --as-is --stopped-at 2020-01-01T00:00:00Z && errs 'a backup from after that time'

case_of 'after the load it follows again, and a planned promotion notices later writes'
begin_with_copy
start_standby
until_says 'is loaded' cat "$tmp/standby"
stopped=$(now)
until_does has_reached "$stopped"
run 0 "$f" kv put last 4
until_does has_reached "$(now)"
run 0 in_standby restore "$repo" --promote --stopped-at "$stopped" && errs 'every write up to the stop' && errs 'rows have changed after'
run 0 diff <(dump) <(dump -e "$second")
[ "$failures" = 0 ] || tail -n 30 "$tmp/follower" "$tmp/standby"
finish
