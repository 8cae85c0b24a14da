#!/usr/bin/env bash
# The commands that wait: a merge of regions on different stores, and drains. Also dry runs, and a pause.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
quick="policy = { interval_ms = 500 }, storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"

case_of 'a pause is shown'
cluster_run "$tmp" 3 "$quick"
until_does "$f" policy pause --for 2h --reason 'a test'
run 0 "$f" policy list
says 'except repairs'
pause_seconds() { for i in 1 2 3; do "$f" metrics -e "127.0.0.1:${cluster_ports[i]}"; done | grep pause_seconds; }
until_says ' 7' pause_seconds
until_does "$f" region split m
run 0 "$f" kv put n kept

case_of 'a drain that cannot end'
run 1 "$f" store drain 3 --dry-run
says 'no store can take 2 of the replicas'
run 1 "$f" store drain 3 --wait
errs 'the drain cannot end: '
"$f" store drain 3 --wait 2>"$tmp/waits" &
waiter=$!
until_says 'draining: 2 of 2' cat "$tmp/waits"
kill -INT $waiter
wait $waiter
code=$?
run 0 test $code = 130
run 0 grep -q 'store undrain 3' "$tmp/waits"
run 0 "$f" store undrain 3

case_of 'a merge aligns the regions'
cluster_join "$tmp" 4 "$quick" || die 'node 4 did not join'
sed -i "s/cluster = {/cluster = { labels = 'zone=b',/" "$tmp/4.lua"
cluster_start 4 || die 'node 4 did not start'
until_says ":${cluster_ports[4]} " "$f" store list
new=$("$f" store list | awk -v address="127.0.0.1:${cluster_ports[4]}" '$2 == address { print $1 }')
until_does "$f" region move 1 3 "$new"
until_says 'move region' "$f" region merge 1 --dry-run
run 0 "$f" region merge 1
errs 'to align the regions: move region'
until_says '"regions": 1' "$f" region check -o json

case_of 'a zone is drained'
run 0 "$f" store drain 3 --wait # now the new store has a replica
run 0 "$f" store undrain 3
run 1 "$f" store drain zone=c
errs 'they have: zone=b'
run 1 "$f" store remove "$new" --dry-run
errs 'drain it first'
run 0 "$f" store drain zone=b --wait
run 0 "$f" store remove "$new" --dry-run
run 0 "$f" store undrain zone=b --dry-run
run 0 "$f" store show "$new"
says draining
run 0 "$f" store undrain zone=b
run 0 "$f" namespace alter default --replicas 5 --dry-run
says 'only 4 stores'
run 0 "$f" namespace list -o json
says '"replicas":3'
run 0 "$f" policy resume
run 0 "$f" kv get n
is kept

case_of 'the dry runs of flags and of a release are previews'
run 0 "$f" region show 1
leader=$(awk '$1 == "leader" { print $2 }' <<<"$out")
run 0 "$f" store set "$leader" leaders=false --dry-run -o json
says '"transfers": 1'
run 0 "$f" store unset "$leader" weight --dry-run
says 'Nothing would move'
run 0 "$f" region release 1 --dry-run
says 'Nothing would move'
run 0 "$f" region show 1 -o json
says "\"leader\": $leader,"
until_errs 'there is no region 99' "$f" region release 99 --dry-run # a new PD leader cannot tell yet
finish
