#!/usr/bin/env bash
# Runs the applications of examples/python against a node.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
kv() { "$f" -n app kv "$@"; }
lacks() { [ -z "$(kv scan --prefix "$1" -o raw)" ]; }
apps=examples/python

for file in "$apps"/*.py; do run 0 test "$(wc -l <"$file")" -lt 50; done
cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
until_does "$f" namespace create app --mode txn
until_does "$f" -n app region split account/b

case_of 'of four transfers at once, the balance covers three'
run 0 kv put account/ada 100
for i in 1 2 3 4; do start transfer$i $apps/transfer.py ada bob 30; done
for program in "${programs[@]}"; do ends "$program"; done
run 0 sort "$tmp"/transfer?
is $'ada has 10 left\nada has 40 left\nada has 70 left\nada has only 10'
run 0 kv get account/bob
is 90

case_of 'a holder of the lock and a worker of the queue are killed'
run 0 python3 $apps/work_queue.py add a b c
start holder $apps/lock.py dead 3600
start worker $apps/work_queue.py work 3600
until_says 'has the lock' cat "$tmp/holder"
until_says queue/job/ kv scan --prefix queue/claim/
clean_up
for i in 1 2; do
    start holder$i $apps/lock.py alive 0.2
    start worker$i $apps/work_queue.py work 0
done

case_of 'the rate limiter'
run 0 python3 $apps/rate_limit.py ada 50
says '10 of 50 allowed'

case_of 'sessions'
run 0 python3 $apps/sessions.py login ada
token=$out
run 0 python3 $apps/sessions.py whoami "$token"
is ada
run 0 python3 $apps/sessions.py logout "$token"
run 1 python3 $apps/sessions.py whoami "$token"
errs 'not logged in'
run 0 env IDLE_SECONDS=0.2 python3 $apps/sessions.py login bob
until_does lacks session/

case_of 'others take over the lock and the job'
until_says 'written by alive alive' kv get report
run 0 python3 $apps/work_queue.py add d
until_says $'done: a\ndone: b\ndone: c\ndone: d' sort "$tmp"/worker?
is $'done: a\ndone: b\ndone: c\ndone: d'
run 0 lacks queue/
clean_up

case_of 'the follower of configuration, through a restart of the node'
run 0 kv put config/a 1
start follower $apps/follow_config.py
until_says "{b'config/a': b'1'}" tail -1 "$tmp/follower"
run 0 kv put config/b 2
until_says "{b'config/a': b'1', b'config/b': b'2'}" tail -1 "$tmp/follower"
cluster_kill 1
run 0 cluster_start 1
until_does kv delete config/a
until_says "{b'config/b': b'2'}" tail -1 "$tmp/follower"
finish
