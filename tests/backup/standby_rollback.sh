#!/usr/bin/env bash
# A standby notices a rollback behind its backup, even if no change file shows it.
# shellcheck disable=SC2119,SC2034 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/clock-lib.sh
. tests/lib/clock-lib.sh
clean_up() { stop standby; }

cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
until_does "$f" kv put a 1
run 0 cluster_stop
cp -a "$tmp/1" "$tmp/copy"
ahead cluster_start 1 || die 'the node did not start'
until_does "$f" kv put future 1
run 0 "$f" backup run "$repo"
new_second_cluster standby-node
start_standby
until_says 'is loaded' cat "$tmp/standby"
stop standby

cluster_kill 1
rm -r "$tmp/1" && mv "$tmp/copy" "$tmp/1"
cluster_start 1 || die 'the node did not start'
until_does "$f" kv put b 1
run 0 "$f" backup run "$repo"
run 1 "$f" -e "$second" restore "$repo" --promote && errs 'has more'
start_standby
until_says 'is loaded' cat "$tmp/standby"
run 0 "$f" -e "$second" restore "$repo" --promote
out=$("$f" -e "$second" kv scan --keys-only -o raw | xargs) && is 'a b'
finish
