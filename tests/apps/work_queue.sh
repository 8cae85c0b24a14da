#!/usr/bin/env bash
# The queue of examples/apps loses and repeats no job. Each round kills the leader of a part of the queue, splits a
# region, moves a leader's replica, and pushes the app again. The fourth node gives moves a target.
#
#   QUEUE_ROUNDS=1 QUEUE_PAUSE=0.01 QUEUE_SEED=1 tests/apps/work_queue.sh      QUEUE_PAUSE: seconds between a producer's jobs
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
# shellcheck source=../lib/faults-lib.sh
. tests/lib/faults-lib.sh
namespace=work
RANDOM=${QUEUE_SEED:-1}

# Prints the key of a job of now: its id begins with the time in milliseconds.
key_of_now() { printf 'mail/%s/%012x' "$1" "$(date +%s%3N)"; }
choose_region() {
    local parts=(ready taken)
    find_region "$(key_of_now "${parts[RANDOM % 2]}")"
}

cluster_run "$tmp" 4 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { interval_ms = 500 },"
until_does "$f" policy pause # it would merge the small regions
until_does "$f" namespace create work --mode txn
cp -r examples/apps/queue "$tmp/app"
run 0 "$f" app push "$tmp/app" -n work
: >"$tmp/clients"
start clients tests/apps/queue_workers.py "$RANDOM" "${QUEUE_PAUSE:-0.01}"
clients=$!
clients_go_on

kill_leader() {
    choose_region
    cluster_kill "$leader"
    clients_go_on
    cluster_start "$leader" || die "node $leader did not start again"
}

for ((round = 1; round <= ${QUEUE_ROUNDS:-1}; round++)); do
    case_of "round $round, kill"
    kill_leader

    case_of "round $round, split"
    for part in ready taken; do until_does "$f" -n work region split "$(key_of_now $part)"; done
    clients_go_on

    case_of "round $round, move"
    choose_region
    until_does moves "$region" "$leader" "$(tr -d "$stores" <<<1234)"
    until_does has_left "$leader"
    clients_go_on

    case_of "round $round, push and kill"
    echo "-- round $round" >>"$tmp/app/procedures/pop.lua"
    until_does "$f" app push "$tmp/app" -n work
    kill_leader
done

case_of 'every job was done once'
run 0 ends $clients TERM
grep -v '^progress' "$tmp/clients"
run 0 cluster_stop
finish
