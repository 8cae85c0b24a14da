#!/usr/bin/env bash
# A cluster that init.if_safe has founded with a list of three stores takes no write on a single replica.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=../lib/expect.sh
. tests/lib/expect.sh
need_program
f=$flotilla cluster_dir=$tmp
trap 'cluster_kill_all; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM

port=$(free_ports 4) || die 'there are no free ports'
list=127.0.0.1:$port,127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2))
export FLOTILLA_ENDPOINT=127.0.0.1:$port
for i in 1 2 3; do
    echo "return { data_dir = '$tmp/$i', address = '127.0.0.1:$((port + i - 1))', http = { address = '' },
      init = { if_safe = true }, cluster = { join = '$list' }, storage = { ballast_bytes = 0, segment_bytes = '4MiB' } }" >"$tmp/$i.lua"
done
refuses_writes() {
    until_says 'three replicas' "$f" status
    run 3 "$f" kv put k v --timeout 1000 && errs 'start all stores of cluster.join'
    run 1 "$f" kv get k
}

start_empty() {
    "$f" start --config "$tmp/$1.lua" >"$tmp/$1.log" 2>&1 &
    cluster_pids[$1]=$!
}

case_of 'an empty node with a longer list may be waiting for another cluster'
start_empty 2
FLOTILLA_CLUSTER_JOIN=$list,127.0.0.1:$((port + 3)) start_empty 3
until_says 'this node is empty' cat "$tmp/3.log"
start_empty 1
until_says 'its cluster.join differs' cat "$tmp/1.log"
sleep 5 # a founder listens for 4 s
run 1 test -e "$tmp/1/IDENT"
cluster_kill_all

case_of 'the others have said that they are empty, but have no replicas yet'
for i in 2 3; do start_empty $i; done
FLOTILLA_POLICY_INTERVAL_MS=0 cluster_start 1 || die 'the founder did not start'
refuses_writes

case_of 'the founder restarts alone'
cluster_kill_all
cluster_start 1 || die 'the founder did not start again'
refuses_writes

case_of 'the others return'
for i in 2 3; do cluster_start $i || die "store $i did not start"; done
until_does "$f" kv put k v
run 0 "$f" region list -o json
run 0 jq '[.[].stores | length] | min' <(echo "$out") && is 3
run 1 test -e "$tmp/1/UNREPLICATED"
finish
