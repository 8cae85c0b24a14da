#!/usr/bin/env bash
# A standby can still be promoted after the first cluster has restarted with a clock that is far ahead.
# shellcheck disable=SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/standby-lib.sh
. tests/lib/standby-lib.sh
# shellcheck source=../lib/clock-lib.sh
. tests/lib/clock-lib.sh
clean_up() { stop follower; stop standby; }

cluster_run "$tmp/first" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
until_does "$f" namespace create orders --mode txn
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
start_follower --every 500ms
until_says 'is verified' cat "$tmp/follower"
new_second_cluster second
start_standby
until_says 'is loaded' cat "$tmp/standby"
run 0 "$f" kv put -n orders order/1 tea
until_does has_reached "$(now)" -e "$second"

case_of 'the standby does not begin changes whose timestamps it would refuse'
run 0 cluster_stop
ahead cluster_start 1 || die 'the node did not start'
until_does "$f" kv put -n orders order/1 coffee
until_says 'check the clocks' in_standby backup status
run 1 in_standby backup status

case_of 'and is promoted with the rows from before'
stop standby
run 1 in_standby restore "$repo" --promote && errs 'check the clocks'
run 0 in_standby restore "$tmp/lost" --promote --as-is
run 0 in_standby kv get -n orders order/1 && is tea

case_of 'a switchover names timestamps that have stayed in the future'
run 0 cluster_stop
cluster_start 1 || die 'the node did not start'
until_does "$f" kv put -n orders order/1 milk
run 1 "$f" backup stop-writes --wait 5s && errs 'ahead of the clock'
[ "$failures" = 0 ] || tail -n 10 "$tmp/follower" "$tmp/standby"
finish
