#!/usr/bin/env bash
# Nodes create the namespaces for Idempotency-Keys by themselves. That must not prevent the restore of a backup that has them.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
export FLOTILLA_HTTP_DATA_API=true
common="storage = { segment_bytes = '4MiB', ballast_bytes = 0 },"

# adds HEADER: adds 1 to a key, with this Idempotency-Key
adds() {
    curl -s "http://$(sed 's/.*http on \([^ ,]*\).*/\1/' "$cluster_dir/1.ready")/v1/txn?namespace=shop" \
        -H "Idempotency-Key: $1" -H 'Content-Type: application/json' -d '{"writes": [{"add": "n"}]}'
}

mkdir "$tmp/lost" "$tmp/new"
cluster_run "$tmp/lost" 2 "$common"
until_does "$f" namespace create shop --mode txn
until_says '"sum":"1"' adds first
until_does "$f" backup create "$tmp/backup"
cluster_kill_all

case_of 'a new cluster gets the records, so a repeat is not done again'
cluster_run "$tmp/new" 2 "$common"
until_does "$f" kv scan
run 0 "$f" restore "$tmp/backup"
until_says 'before the namespace was restored' adds first
until_says '"sum":"2"' adds second

case_of 'a cluster that has these namespaces keeps its own'
run 0 "$f" namespace drop shop --yes
run 0 "$f" restore "$tmp/backup"
errs '"http-idempotency-records" exists, and keeps its own rows'
run 0 "$f" kv get -n shop n
is 1

case_of 'a write from before a drop and a restore is not done again'
run 0 adds first && says 'before the namespace was restored'
run 0 adds third && says '"sum":"2"'

case_of 'but a new namespace of that name has used no keys'
run 0 "$f" namespace drop shop --yes
run 0 "$f" namespace create shop --mode txn
until_says '"sum":"1"' adds third
run 0 "$f" namespace list
[[ $out != *restoring* ]] || failed "a temporary namespace is left: $out"

case_of 'a cluster with other keys than those of the backup is refused'
cluster_kill_all
mkdir "$tmp/other"
cluster_run "$tmp/other" 1 "$common"
until_does "$f" namespace create shop --mode txn
until_says '"sum":"1"' adds other
run 0 "$f" namespace drop shop --yes
run 1 "$f" restore "$tmp/backup"
errs 'lacks the Idempotency-Keys of the backup'
run 0 "$f" restore "$tmp/backup" --without-idempotency-keys
run 0 "$f" kv get -n shop n
is 1

finish
