#!/usr/bin/env bash
# A repository follows one history: after the data directory is put back, after --new-cluster, and after a return to the first site.
# shellcheck disable=SC2119,SC2034 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo copies=0
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/clock-lib.sh
. tests/lib/clock-lib.sh
clean_up() { stop follower; stop standby; }

# restores KEYS [OPTION]...
restores() {
    copies=$((copies + 1))
    run 0 "$f" restore "$repo" -n default --as "copy$copies" "${@:2}"
    out=$("$f" kv scan -n "copy$copies" --keys-only -o raw | xargs) && is "$1"
}
put_back() {
    cluster_kill 1
    rm -r "$tmp/1" && cp -a "$tmp/copy" "$tmp/1"
    "$@" cluster_start 1 || die 'the node did not start'
    until_does "$f" kv put b 1
}
saved() { until_does has_reached "$(now)" "$@"; }

cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
until_does "$f" kv put a 1
until_does "$f" admin backup.read_last_good # it waits until the founding is saved: an earlier copy would be another cluster
run 0 cluster_stop
cp -a "$tmp/1" "$tmp/copy"
cluster_start 1 || die 'the node did not start'
until_does "$f" kv put mistake 1
start_follower --every 500ms --new-cluster
new_second_cluster standby-node
until_says 'it goes on' cat "$tmp/follower"
start_standby

case_of 'an erased record is no gap while the store runs'
run 0 "$f" admin backup.record_changes time_ms=0
run 0 "$f" kv delete a
before=$(now)
saved -e "$second"
run 1 grep missed "$tmp/follower"
run 1 "$f" restore "$repo" --promote && errs 'no standby'

case_of 'the data directory is put back'
put_back
until_says 'cannot prove' cat "$tmp/follower"
saved
restores 'a b'
run 0 "$f" backup list "$repo" -o json && says incremental
founding=$(jq -r '.[0].founding' <<<"$out")
until_says 'beginning again from a later backup' cat "$tmp/standby"

case_of 'the time before stays restorable, also as local time'
export TZ=CET-1
restores mistake --at "$(date -d "$before" '+%a %b %e %T.%3N %Z %Y')"
run 2 "$f" restore "$repo" --at "$(date -d "$before" '+%F %T')" && errs "$(date -d "$before" +%FT%T+01:00)"
run 2 "$f" kv get a --at "$(date -d "$before" '+%F %T')" && errs 'without a zone'
run 2 "$f" restore "$repo" --at "$(date -d "$before" +%F)" && errs 'without a zone'
TZ=EST5 run 2 "$f" restore "$repo" --at "$(TZ=EST5 date -d "$before" '+%F %T')" && errs '-05:00'
unset TZ

case_of 'a rollback undoes stamps that were a year ahead'
is_ahead() { [[ $("$f" -e "$second" backup status) =~ changes_time\ +(.{19}) && ${BASH_REMATCH[1]} > $future ]]; }
put_back ahead
run 0 "$f" kv put future 1
future=$(ahead now)
until_does is_ahead
stop follower
stop standby
put_back
start_follower # its backup ends before its second round
until_says 'is verified' cat "$tmp/follower"
saved
run 0 grep -c 'following the changes' "$tmp/follower" && is 1
restores 'a b'
start_standby
until_says 'was rolled back' cat "$tmp/standby"
until_says 'is loaded' cat "$tmp/standby"

case_of 'without a follower, the standby loads the first backup after a rollback'
run 0 "$f" kv put mistake 1
saved -e "$second"
stop follower
stop standby
put_back
run 0 "$f" backup run "$repo"
run 1 "$f" -e "$second" restore "$repo" --promote && errs 'has more'
start_standby
until_says 'is loaded' cat "$tmp/standby"
start_follower --every 500ms
until_says 'is verified' cat "$tmp/follower"

# The first site cannot read the new manifest yet, and so goes on like a follower of release 0.6.
case_of 'another cluster takes the repository, and the first one adds later files'
saved -e "$second"
stop standby
cp -a "$repo" "$tmp/view"
take_over() {
    local second pid='' node_dir endpoint
    new_second_cluster new-site
    until_does "$f" -e "$second" kv put new 1
    run 0 "$f" -e "$second" backup run "$tmp/view" --new-cluster
    node_kill
}
take_over
manifests=("$tmp/view"/0*.manifest)
unreadable=$repo/${manifests[-1]##*/}
mkdir -p "$unreadable/folder"
run 0 "$f" restore "$repo" -n default --as doubted && errs 'another cluster may have replaced'
out=$("$f" kv scan -n doubted --keys-only -o raw | xargs) && is 'a b'
run 3 "$f" -e "$second" restore "$repo" --promote && errs 'may be of another cluster'
start_standby
saved -e "$second"
kill -STOP "$standby"
run 0 "$f" kv put late 1
late=$(now)
saved
rm -r "$unreadable"
cp -an "$tmp/view"/0* "$repo"
kill -CONT "$standby"
restores new
restores new --at "$late"
restores 'a b late' --cluster "$founding"
run 1 "$f" restore "$repo" --cluster 00 && errs 'no backup is of'
run 0 "$f" backup list "$repo" && errs "give --cluster $founding"
run 0 "$f" backup changes "$repo" late && errs 'found no change'
run 0 "$f" backup changes "$repo" late --cluster "$founding" && says put

case_of 'the follower of the first site stops'
until_says 'another cluster has replaced' cat "$tmp/follower"
[ "$failures" != 0 ] || run 1 stop follower 0
run '0|1' "$f" backup status && says 'another cluster has replaced'
run 1 timeout 60 "$f" backup follow "$repo" --new-cluster && errs 'take it back'

case_of 'its standby says so, and is promoted only on request'
until_says 'another cluster has replaced' "$f" -e "$second" backup status
run 1 "$f" -e "$second" backup status
run 1 "$f" -e "$second" restore "$repo" --promote && errs "give --cluster $founding"
run 0 "$f" -e "$second" restore "$repo" --promote --cluster "$founding"
out=$("$f" -e "$second" kv scan --keys-only -o raw | xargs) && is 'a b late'

case_of 'the first site takes the repository back'
run 0 "$f" backup run "$repo" --new-cluster
start_follower --every 500ms
run 0 "$f" kv put returned 1
saved
restores 'a b late returned'
restores new --at "$late"
run 1 grep missed "$tmp/follower"

case_of 'a run that was killed before its report is no sign of a rollback'
stop follower
name=$("$f" backup status -o json | jq -r .name)
run 0 "$f" backup run "$repo"
run 0 "$f" admin backup.record_last_good time_ms=1000 repository="$repo" name="$name"
: >"$tmp/follower"
start_follower --every 500ms
until_says 'continuing after' cat "$tmp/follower"
run 130 stop follower TERM
run 0 cat "$tmp/follower" && says 'has all writes'
run 1 grep missed "$tmp/follower"

run 0 "$f" backup init "$tmp/other" --keys "$tmp/keys"
for variant in '0 latest' '1 latest' '0 first' '1 first'; do
    read -r later receipt <<<"$variant"
    case_of "a rollback undoes only a backup and the $receipt receipt, with $later after it; the last good one is in another repository"
    if [ "$receipt" = first ]; then
        run 0 "$f" backup retire "$repo" # the process makes a new record
        saved
    fi
    stop follower TERM
    run 0 "$f" backup run "$tmp/other"
    run 0 cluster_stop
    rm -r "$tmp/copy" && cp -a "$tmp/1" "$tmp/copy"
    cluster_start 1 || die 'the node did not start'
    until_does "$f" kv put undone 1
    run 0 "$f" backup run "$repo"
    put_back
    [ "$later" = 0 ] || run 0 "$f" backup run "$repo"
    : >"$tmp/follower"
    start_follower --every 500ms
    until_says 'cannot prove' cat "$tmp/follower"
    until_says 'is verified' cat "$tmp/follower"
    saved
    restores 'a b late returned'
done

case_of 'the status shows a gap between two chains, also if no process has reported its beginning'
stop follower TERM
run 0 "$f" backup retire "$repo"
start_follower --every 500ms
until_says gap_to "$f" backup status
[ "$failures" = 0 ] || tail -n 30 "$tmp/follower" "$tmp/standby"
finish
