#!/usr/bin/env bash
# The leader of a region silently has a wrong value. It gets neither into a backup nor into a new replica, and nobody
# has to help. A single node says that its backups are unconfirmed.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
config='storage = { ballast_bytes = 0 },'

leads() { "$f" region transfer-leader 1 "$1"; "$f" region show 1 -o json | grep -qE "\"leader\": *$1\b"; }
value_on() { "$f" kv get price --stale 60000 -e "127.0.0.1:${cluster_ports[$1]}"; }
is_confirmed() { "$f" backup create "$tmp/probe" 2>"$tmp/said" && ! grep -q unconfirmed "$tmp/said"; }

# spoil_leader STORE: gives the store the wrong value, and the leadership.
spoil_leader() {
    until_says right value_on "$1"
    kill "${cluster_pids[$1]}"
    wait "${cluster_pids[$1]}"
    run 0 luajit tests/lib/spoil-row.lua "$tmp/$1" price wrong
    cluster_start "$1" || die "node $1 does not start again"
    until_does leads "$1"
    until_says wrong "$f" kv get price
}

# begin_cluster: three stores, whose leaders stay where they are put.
begin_cluster() {
    cluster_kill_all
    rm -rf "$tmp"/[1-4]{,.*}
    cluster_pids=() cluster_ports=()
    cluster_run "$tmp" 3 "$config"
    until_does "$f" policy pause
    until_does "$f" kv put price right
    until_does is_confirmed
}

case_of 'a copy from a leader with a wrong value'
begin_cluster
{ cluster_join "$tmp" 4 "$config" && cluster_start 4; } || die 'node 4 did not join'
spoil_leader 1
until_does "$f" region move 1 3 4
until_does grep 'a snapshot of a region was installed' "$tmp/4.log"
run 0 grep 'this replica is damaged' "$tmp/1.log"
until_does leads 4
run 0 "$f" kv get price
is right

case_of 'a backup from a leader with a wrong value'
begin_cluster
spoil_leader 2
run 0 "$f" backup create "$tmp/backup"
errs 'store 2: its replica of region 1 is damaged'
[[ $err != *unconfirmed* ]] || failed "the backup is not confirmed: $err"

case_of 'a single node'
cluster_kill_all
cluster_pids=() cluster_ports=()
cluster_run "$tmp/single" 1 "$config"
until_does "$f" restore "$tmp/backup"
run 0 "$f" kv get price
is right
run 0 "$f" backup create "$tmp/alone"
errs 'unconfirmed: no second replica was at hand for'
finish
