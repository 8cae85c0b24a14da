#!/usr/bin/env bash
# A bank over eight regions keeps its total in every snapshot and in every restored backup. Each round kills a node, pauses
# one, splits a region and moves a replica, and makes a backup during each. The fourth node gives moves a target.
#
#   BANK_ROUNDS=1 BANK_ACCOUNTS=32 BANK_PAUSE=0.02 BANK_SEED=1 tests/apps/bank.sh
#
# BANK_PAUSE: seconds between a client's transactions; 0: full speed.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
# shellcheck source=../lib/faults-lib.sh
. tests/lib/faults-lib.sh
namespace=bank
export BANK_ACCOUNTS=${BANK_ACCOUNTS:-32}
RANDOM=${BANK_SEED:-1}
transfers_before=() # of each backup

back_up() {
    local file=$tmp/${#transfers_before[@]}.backup
    transfers_before+=("$(awk '/^progress/ { n = $2 } END { print n }' "$tmp/clients")")
    until_does "$f" backup create "$file"
    clients_go_on
}

choose_account() { printf -v account 'account/%06d' $(((RANDOM * 32768 + RANDOM) % BANK_ACCOUNTS)); }
choose_region() { choose_account && find_region "$account"; }

cluster_run "$tmp" 4 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { interval_ms = 500 },"
until_does "$f" policy pause # it would merge the small regions
until_does "$f" namespace create bank --mode txn --history 5m
for i in {1..7}; do until_does "$f" -n bank region split "$(printf 'account/%06d' $((i * BANK_ACCOUNTS / 8)))"; done
run 0 python3 tests/apps/bank.py open
: >"$tmp/clients"
start clients tests/apps/bank.py run "$RANDOM" "${BANK_PAUSE:-0.02}"
clients=$!
clients_go_on

for ((round = 1; round <= ${BANK_ROUNDS:-1}; round++)); do
    case_of "round $round, move"
    choose_region
    until_does moves "$region" "$leader" "$(tr -d "$stores" <<<1234)"
    back_up
    until_does has_left "$leader"

    case_of "round $round, kill"
    choose_region
    cluster_kill "$leader"
    back_up
    cluster_start "$leader" || die "node $leader did not start again"

    case_of "round $round, split"
    choose_account
    until_does "$f" -n bank region split "$account/$round"
    back_up

    case_of "round $round, pause"
    choose_region
    kill -STOP "${cluster_pids[leader]}"
    back_up
    kill -CONT "${cluster_pids[leader]}"
    clients_go_on
done

case_of 'every acknowledged transfer was done once'
run 0 ends $clients TERM
grep -v '^progress' "$tmp/clients"

for i in "${!transfers_before[@]}"; do
    case_of "backup $i"
    run 0 "$f" restore "$tmp/$i.backup" --namespace bank --as "copy$i"
    run 0 python3 tests/apps/bank.py audit "copy$i"
    run 0 test "$out" -ge "${transfers_before[i]}"
done
run 0 cluster_stop
finish
