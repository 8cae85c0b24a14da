#!/usr/bin/env bash
# Release gate 2 of 3, split: regions are split and merged while their keys are written.
. "$(dirname "$0")/../lib/gate.sh"
gate_begin 3
gate_write before
gate_write during &
writer=$!
for key in before/01000 before/02000 during/00100 during/01500; do
    gate_until "a region begins at $key" "$flotilla" region split "$key"
done
[ "$("$flotilla" region list -o raw | wc -l)" -ge 5 ] || die 'four splits did not give five regions'
gate_until 'the first two regions are merged' "$flotilla" region merge 1
wait $writer || exit 1
gate_until 'all regions are healthy' gate_is_healthy
gate_read before
gate_read during
gate_end
