#!/usr/bin/env bash
# Tests namespace drop, a restore into an empty namespace, and store compact, with the command line.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
typed() { "$f" "${@:2}" <<<"$1"; }
# is_deleted NAMESPACE: the gateway asks the region's leader, so the delete of "k" is no longer pending.
is_deleted() { [[ $("$f" -n "$1" kv get k -e "127.0.0.1:${cluster_ports[4]}" 2>&1) == *'no key'* ]]; }

cluster_run "$tmp" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
cluster_gateway 4
for mode in strong hash eventual; do
    until_does "$f" namespace create $mode --mode $mode
    until_does "$f" -n $mode kv put k $mode
done
run 0 "$f" -n strong kv cas v --expect 0 one
run 0 "$f" backup create "$tmp/backup"
id=$(od -An -j8 -N8 -tx8 --endian=little "$tmp/backup" | tr -d ' ') # in the header of the first block

case_of 'a restore fills an empty namespace, and no other'
namespaces=$("$f" namespace list -o json)
run 0 "$f" -n strong kv delete k
run 1 "$f" restore "$tmp/backup" -n strong
errs 'exists and has keys'
run 0 "$f" -n strong kv delete --cas v
run 1 "$f" restore "$tmp/backup" # "hash" has keys, so "strong" stays empty too
run 0 "$f" -n strong kv scan -o raw
is ''
run 1 "$f" restore "$tmp/backup" -n hash --as strong
errs 'another mode'
for mode in strong hash eventual; do
    run 0 "$f" -n $mode kv delete k
    until_does is_deleted $mode
    until_does "$f" restore "$tmp/backup" -n $mode
    for node in 1 2 3 4; do until_says $mode "$f" -n $mode kv get k -e "127.0.0.1:${cluster_ports[node]}"; done
done
run 0 "$f" -n strong kv get --cas v -o raw
is one
run 0 "$f" namespace list -o json
is "$namespaces"

case_of 'a namespace serves no request until it has all rows, or the restore is abandoned'
run 0 "$f" -n strong kv delete k
run 0 "$f" -n strong kv delete --cas v
is_closed() { [[ $("$f" -n strong "$@" --timeout 500 2>&1) == *'is being restored'* ]]; }
# abandon_lock: the namespace is open again, as after an interrupted restore by release 0.7
abandon_lock() { run 0 "$f" namespace drop "$("$f" namespace list | grep -o 'restoring-into-[0-9a-f]*')" --yes; }
run 1 bash -c "head -c -20 '$tmp/backup' | '$f' restore - -n strong"
for node in 1 2 3 4; do until_does is_closed kv get k -e "127.0.0.1:${cluster_ports[node]}"; done
run 0 is_closed kv scan
run 0 is_closed kv put k early
run 0 is_closed kv delete --prefix k
run 0 "$f" backup init "$tmp/repo" --keys "$tmp/keys"
run 1 "$f" backup run "$tmp/repo" --key "$tmp/keys/backup.key" && errs 'incomplete: a restore is still filling'
run 0 "$f" backup list "$tmp/repo" --key "$tmp/keys/backup.key" && says incomplete
run 1 "$f" backup status
abandon_lock

case_of 'writes between two attempts stay'
until_does "$f" -n strong kv put k newer
run 0 "$f" restore "$tmp/backup" -n strong
run 0 "$f" -n strong kv get k -o raw
is newer
run 0 "$f" -n strong kv get --cas v -o raw
is one

case_of 'a repeated restore that finds all rows written removes the namespace of its mark'
run 0 "$f" -n strong kv delete k
run 0 "$f" -n strong kv delete --cas v
"$f" restore - -n strong < <(head -c -20 "$tmp/backup") 2>/dev/null
abandon_lock
until_does "$f" -n strong kv put k newer
run 0 "$f" kv put 'flotilla: this namespace is being restored' "$id has all rows: run it again (1 1)"
run 0 "$f" restore "$tmp/backup"
run 0 "$f" namespace list -o json
is "$namespaces"

case_of 'a restore fills a namespace with a merge function'
run 0 "$f" namespace create sets --mode eventual --merge union
until_does "$f" -n sets kv put k a
run 0 "$f" backup create "$tmp/sets"
run 0 "$f" -n sets kv delete k
until_does is_deleted sets
until_does "$f" restore "$tmp/sets" -n sets
run 0 "$f" -n sets kv put k b
for node in 1 2 3 4; do until_says a,b "$f" -n sets kv get k -e "127.0.0.1:${cluster_ports[node]}"; done
run 1 "$f" restore "$tmp/sets" -n sets --as eventual
errs 'another mode'

case_of 'a repeated restore writes the rows again if the namespaces that got them are gone'
run 0 "$f" kv put 'flotilla: this namespace is being restored' "$id has all rows in 0123456789abcdef: run it again (1 1)"
for mode in strong hash eventual; do run 0 "$f" namespace drop $mode --yes; done
run 0 "$f" restore "$tmp/backup"
until_says hash "$f" -n hash kv get k

case_of 'a drop needs the name to be typed'
run 1 "$f" namespace drop strong
run 1 typed hash namespace drop strong
errs 'Nothing was done'
run 1 "$f" namespace drop default --yes
run 1 "$f" namespace drop missing --yes
run 1 "$f" admin namespace.drop name=strong id=1
run 0 "$f" -n strong kv get k
run 0 typed strong namespace drop strong
for node in 1 2 3; do run 3 "$f" -n strong kv get k -e "127.0.0.1:${cluster_ports[node]}"; done
errs 'no namespace'
run 0 "$f" namespace create strong --mode hash
run 0 "$f" -n strong kv scan -o raw
is ''
run 0 "$f" backup create "$tmp/after"
[[ $err != *lacks* ]] || failed "the backup warns: $err"

case_of 'store compact frees the space of a dropped namespace'
head -c 1000000 /dev/urandom >"$tmp/value"
for i in 1 2 3; do "$f" -n strong kv put $i - <"$tmp/value"; done
has_3_mb() { [[ $("$f" store compact 2 -o json) =~ \"after_bytes\":\ \"?3[0-9]{6}[^0-9] ]]; }
until_does has_3_mb # store 2 may be a follower, and apply the last put later
run 0 "$f" namespace drop strong --yes
is_small() { [[ $("$f" store compact 2 -o json) =~ \"after_bytes\":\ \"?[0-9]{1,5}[^0-9] ]]; }
until_does is_small
run 1 "$f" store compact 9
errs 'no store 9'

case_of 'a store that is down keeps the name taken'
cluster_kill 3
until_does "$f" -n hash kv get k
until_does "$f" namespace list
run 0 "$f" namespace drop hash --yes
errs 'store 3'
for node in 1 2; do
    run '1|3' "$f" namespace create hash -e "127.0.0.1:${cluster_ports[node]}"
    errs 'until store 3'
done

case_of 'a restore succeeds although it loses the answer to its last request'
run 0 "$f" namespace create empty
has_only_the_drop_left() { "$f" -n empty kv get k && [[ $("$f" namespace list) != *restoring-* ]]; }
"$f" restore "$tmp/backup" -n strong --as empty -e "127.0.0.1:${cluster_ports[4]}" --timeout 5000 2>"$tmp/restore.log" &
restore=$!
until_does has_only_the_drop_left # which waits for store 3
cluster_kill 4
wait $restore || failed "$(cat "$tmp/restore.log")"
cluster_start 3 || die 'store 3 did not start'
until_does "$f" namespace create hash
finish
