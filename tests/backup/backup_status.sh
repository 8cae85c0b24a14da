#!/usr/bin/env bash
# `backup status`, its metrics and its alerts tell the truth about each repository of continuous backup.
# shellcheck disable=SC2119,SC2034 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo other=''
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
clean_up() { stop follower; stop other; }

# shows FILTER: a jq filter is true of the list of repositories
shows() { { "$f" backup status -o json || :; } | jq -e ".repositories // [] | $1"; }
has_metric() { "$f" metrics | grep -E "^$1.*repository=\"$2\".* 1\$"; }
start_other() {
    : >"$tmp/other"
    "$f" backup follow "$@" --every 500ms >"$tmp/other" 2>&1 &
    other=$!
}
# A lock of another machine keeps backups from being made.
lock=$repo/lock-00000000-00000000-1

cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
until_does "$f" namespace create orders
until_does "$f" kv put -n orders old tea
run 0 "$f" backup create "$tmp/orders"
cp "$f" "$tmp/program"
f=$tmp/program start_follower --every 500ms
until_does has_reached "$(now)"

case_of 'another spelling of the path is the same repository'
ln -s repo "$tmp/link"
start_other "$tmp/link"
until_says 'another follower adds' cat "$tmp/other"
run 0 shows 'length == 1'
stop other

case_of 'a copy is another repository, and its dead process raises an alert'
cp -a "$repo" "$tmp/copy"
until_does has_reached "$(date -u -d '1 second' +%FT%T)"
until_does shows "map(.repository) == [\"$repo\"]"
start_other "$tmp/copy" --alert-after 3s
until_does shows "length == 2 and all(.problem == null)"
stop other
until_says "The changes in $tmp/copy are" "$f" cluster alerts
run 1 "$f" backup status -o json && says "\"changes_repository\": \"$tmp/copy\""

case_of 'a repository is retired'
run 1 "$f" backup retire nowhere && errs 'knows no repository'
run 0 "$f" backup retire "$tmp/copy"
run 0 shows "map(.repository) == [\"$repo\"]"
until_does "$f" backup status

case_of 'a copy and its original that start from the same file part ways'
stop follower TERM
cp -a "$repo" "$tmp/twin"
start_other "$tmp/twin"
f=$tmp/program start_follower --every 500ms
until_does shows "map(.repository) | sort == [\"$repo\", \"$tmp/twin\"]"
stop other
run 0 "$f" backup retire "$tmp/twin"

case_of 'a namespace that was restored during a backup gets a new one, also after the program was replaced'
cp "$f" "$tmp/new" && mv "$tmp/new" "$tmp/program"
run 1 bash -c "head -c -50 '$tmp/orders' | '$f' restore - -n orders --as again"
until_does "$f" backup run "$repo"
run 0 "$f" restore "$tmp/orders" -n orders --as again
run 0 "$f" kv put -n again new coffee
written=$(now)
until_says 'lacks a namespace' cat "$tmp/follower"
until_does has_reached "$written"
run 0 "$f" restore "$repo" -n again --as back
run 0 "$f" kv get -n back new && is coffee

case_of 'the restore of a dropped namespace points to --at'
run 0 "$f" namespace drop back --yes
until_does has_reached "$(now)"
run 2 "$f" restore "$repo" -n back && errs 'with --at'

case_of 'until then the status names the namespace'
stop follower
run 1 bash -c "head -c -50 '$tmp/orders' | '$f' restore - -n orders --as later"
until_does "$f" backup run "$repo"
run 0 "$f" restore "$tmp/orders" -n orders --as later
touch "$lock"
start_follower --every 500ms
until_does shows '.[0].unprotected == "later"'
run 1 "$f" backup status
run 0 has_metric flotilla_pd_repository_unprotected "$repo"
until_says 'lacks a namespace: later' "$f" cluster alerts
stop follower
# The next process reports before it has checked the backup, and must not take the alert back then.
start_follower --every 500ms --alert-after 1h
until_does shows '.[0].alert_after_ms == 3600000'
run 1 "$f" backup status
stop follower
rm "$lock"
start_follower --every 500ms
until_does "$f" backup status
run 0 shows 'all(.gap_from == null)'

case_of 'a hole before the last backup is a closed gap, and needs no new backup'
remove_a_late_file() {
    until_does has_reached "$(date -u -d '2 seconds' +%FT%T)"
    stop follower
    rm "$(find "$repo/changes" -type f -name '*[0-9]' -printf '%f %p\n' | sort | tail -n 2 | head -n 1 | cut -d ' ' -f 2)"
}
remove_a_late_file
until_does "$f" backup run "$repo"
start_follower --every 500ms
until_does shows '.[0].gap_to > .[0].gap_from'
run 1 grep 'backup is due' "$tmp/follower"

case_of 'a gap fails the status while it is open'
remove_a_late_file
touch "$lock"
start_follower --every 500ms
until_does shows '.[0] | .gap_from and .gap_to == null'
run 1 "$f" backup status

case_of 'a closed gap stays visible, also after restarts'
stop follower
rm "$lock"
until_does "$f" backup run "$repo"
start_follower --every 500ms
until_does shows '.[0].gap_to > .[0].gap_from'
stop follower TERM # it waits until its report is durable
cluster_kill 1
cluster_start 1 || die 'the node did not start'
until_does "$f" backup status && says gap_to
run 0 has_metric flotilla_pd_repository_gap "$repo"
until_says 'has a gap from' "$f" cluster alerts

case_of 'it is forgotten after a day, and the number of repositories is limited'
report() { "$f" admin backup.record_changes time_ms="$(date +%s)000" repository=old "$@"; }
run 0 "$f" admin backup.record_changes time_ms=0
for id in a b c d e f g h; do run 0 report id=$id gap_from_ms=1000 gap_to_ms="$(date -d '25 hours ago' +%s)000"; done
run 0 shows 'length == 8 and all(.gap_from == null)'
run 1 timeout 60 "$f" backup follow "$repo" && errs 'backup retire'

case_of 'a report without an id is refused'
run 1 report && errs 'names no repository id'
[ "$failures" = 0 ] || tail -n 30 "$tmp/follower" "$tmp/other"
finish
