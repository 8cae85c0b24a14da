#!/usr/bin/env bash
# Release gate 2 of 3, split: regions are split and merged while their keys are written.
. "$(dirname "$0")/gate.sh"
gate_begin 3
gate_write before
gate_write during &
writer=$!
for key in before/01000 before/02000 during/00100 during/01500; do
    gate_until "a region begins at $key" "$flotilla" region split "$key"
done
[ "$("$flotilla" region list -o raw | wc -l)" -ge 5 ] || die 'four splits did not give five regions'
# Merges the first two regions. One store must lead both, so the leadership of the second one is transferred first.
merge_first() {
    local id leader # id of the second region, leader of the first one
    read -r id leader < <("$flotilla" region list --limit 2 -o raw | awk -F'\t' 'NR == 1 { leader = $5 } NR == 2 { print $3, leader }')
    "$flotilla" region transfer-leader "$id" "$leader"
    "$flotilla" region merge 1
}
gate_until 'the first two regions are merged' merge_first
wait $writer || exit 1
gate_until 'all regions are healthy' gate_is_healthy
gate_read before
gate_read during
gate_end
