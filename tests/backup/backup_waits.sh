#!/usr/bin/env bash
# A backup says what it waits for while the only replica of a region is down, and goes on when that is back.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
backup=''
clean_up() { [ -z "$backup" ] || kill "$backup" 2>/dev/null; }

cluster_run "$tmp" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
mkdir -p "$tmp/policy/rules"
echo "return { scope = { prefix = 'far/' }, voters = 1, may_hold = function(store) return store.id == 3 end }" >"$tmp/policy/rules/far.lua"
until_does "$f" policy push "$tmp/policy" --yes --no-preview
run 0 "$f" kv put far/1 tea
run 0 "$f" backup init "$tmp/repo" --keys "$tmp/keys"
until_does "$f" region check
cluster_kill 3
until_does "$f" kv put near 1
until_does "$f" store list

"$f" backup run "$tmp/repo" --key "$tmp/keys/backup.key" 2>"$tmp/log" &
backup=$!
until_says 'waits until every region has a leader' cat "$tmp/log"
cluster_start 3 || die 'the node did not start'
wait "$backup"
run 0 test $? = 0
backup=''
finish
