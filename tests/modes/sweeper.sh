#!/usr/bin/env bash
# Tests that keys expire although nobody reads them: after a crash, a split and a restore. The test counts the rows in
# backups, because a read would make an overdue key expire.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# has_rows COUNT: a key has one row, and a second one if it has an expiry or a lease, or is a tombstone.
has_rows() { "$f" backup create "$tmp/count" 2>&1 | grep ": $1 rows\? "; }

cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
until_does "$f" namespace create app --mode txn --retention 1s
until_does "$f" -n app kv put stays 1
run 0 "$f" -n app lease grant worker --ttl 1h
run 0 "$f" -n app kv put attached 2 --lease worker

case_of 'keys and their tombstones go after a crash and a split'
run 0 "$f" -n app kv put brief 3 --ttl 2s
run 0 "$f" -n app kv put short 4 --ttl 2s
run 0 "$f" backup create "$tmp/backup"
cluster_kill 1
cluster_start 1
until_does "$f" -n app region split c
until_does has_rows 5

case_of 'a restore does not fill a namespace of this mode'
run 0 "$f" namespace create empty --mode txn
run 1 "$f" restore "$tmp/backup" -n app --as empty
errs 'is for transactions'

case_of 'restored keys keep their expiry and their lease'
run 0 "$f" restore "$tmp/backup" -n app --as copy
until_does has_rows 10
run 0 "$f" -n copy kv get attached
is 2

case_of 'keys go with their lease, also from another region'
for namespace in app copy; do
    run 0 "$f" -n $namespace lease revoke worker
done
until_does has_rows 2
run 0 "$f" -n copy kv get stays
is 1

case_of 'an incremental backup has removed rows, and a key that has left its lease'
run 0 "$f" -n app kv put attached 5
run 0 "$f" backup create "$tmp/increment" --since "$tmp/backup"
run 0 "$f" restore "$tmp/backup" "$tmp/increment" -n app --as later
until_does has_rows 5
run 0 "$f" -n later kv get attached
is 5
cluster_stop || failed 'the node does not stop cleanly'
finish
