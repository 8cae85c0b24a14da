#!/usr/bin/env bash
# Release gate 1 of 3, static: each of three nodes has all regions, and no region moves. The leader is killed while
# rows are written. Then each of the other two nodes must serve these rows. After a restart of all nodes, no row may be
# missing.
. "$(dirname "$0")/../lib/gate.sh"
gate_begin 3
gate_write before
gate_write during &
writer=$!
leader=$(cluster_leader)
cluster_kill "$leader"
wait $writer || exit 1
for i in 1 2 3; do
    [ "$i" = "$leader" ] || FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[i]} gate_read during
done
cluster_start "$leader" || die "node $leader did not start again"
gate_until 'it has caught up' gate_is_healthy
cluster_stop || die 'a node did not exit cleanly'
for i in 1 2 3; do cluster_start "$i" || die "node $i did not start again"; done
gate_read before
gate_read during
gate_end
