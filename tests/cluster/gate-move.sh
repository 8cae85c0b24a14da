#!/usr/bin/env bash
# Release gate 3 of 3, move: a fourth node joins, and a replica moves to it. Meanwhile its region is written to, and
# another node is killed.
. "$(dirname "$0")/../lib/gate.sh"
gate_begin 3
gate_write before
cluster_join "$gate_dir" 4 "$gate_config" && cluster_start 4 || die 'node 4 did not join'
new='' # the store number of node 4
is_known() {
    new=$("$flotilla" store list | awk -v address="127.0.0.1:${cluster_ports[4]}" '$2 == address { print $1 }')
    [ -n "$new" ]
}
# Succeeds if region 1 has a replica on the new store and none on store 1.
has_moved() {
    local stores # the stores of region 1, such as ",2,3,4,"
    # columns of `region list`: $3 is the region's id, $8 its stores
    stores=$("$flotilla" region list -o raw | awk -F'\t' '$3 == 1 { gsub(/[^0-9,]/, "", $8); print "," $8 "," }')
    [[ $stores == *",$new,"* && $stores != *,1,* ]]
}
gate_until 'the cluster lists it' is_known
gate_write during &
writer=$!
gate_until 'the move is accepted' "$flotilla" region move 1 1 "$new"
cluster_kill 2
cluster_start 2 || die 'node 2 did not start again'
gate_until 'the replica has moved' has_moved
wait $writer || exit 1
gate_until 'all regions are healthy' gate_is_healthy
cluster_kill 1 # region 1 has no replica there any more
gate_read before
gate_read during
gate_end
