#!/usr/bin/env bash
# Tests this version beside the program of release 0.7, in a cluster that was never finalized (data/README.md):
#   - A store is refused, and the released program opens it again. No store joins, nothing is restored, and a
#     gateway waits.
#   - The first way forward: after `cluster finalize` the gateway serves, and a store is upgraded and goes back.
#   - The second: a store that is forgotten during the full stop is cut off, and catches up after its own migration.
#   - A founder with the released program is refused by those of this version, and takes part once it is upgraded.
#
#   tests/isolated.sh tests/upgrade/gate-upgrade-unfinalized.sh [RELEASED_PROGRAM]     default: builds release 0.7, once
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/data-lib.sh
. tests/lib/data-lib.sh
released=${1:-} current=$f
[ -n "$released" ] || build_released 0.7
archive=$data/0.7/three-of-0.3-unfinalized.tar.zst
too_old='runs an earlier release'

at() { "$f" -e "$(address_of "$1")" "${@:2}"; }
stop_last_node() {
    kill "${node_pids[-1]}"
    run 0 wait "${node_pids[-1]}"
    unset 'node_pids[-1]'
}
# new_node NAME PORT ROLE
new_node() {
    echo "return { data_dir = '$1', address = '127.0.0.1:$2', http = { address = '' }, role = '$3',
      cluster = { join = '$(address_of c1),$(address_of c2)' }, storage = { ballast_bytes = 0 } }" >"$nodes/$1.lua"
}
state_of_store_3() { at c1 store show 3 -o json | jq -r .state; }

case_of 'a rolling upgrade before finalize'
unpack_nodes "$archive"
f=$released start_nodes c1 c2
until_does at c1 kv put k before
run 3 env -C "$nodes" "$f" start --config c3.lua && errs 'Nothing was changed'
new_node store 20801 store
run 3 env -C "$nodes" "$f" init --config store.lua && errs 'needs cluster version 7'
run 1 at c1 restore "$data/0.2/full.backup" -n default --as copy && errs 'needs cluster version 7'
new_node gateway 20802 gateway
start_nodes gateway
f=$released start_nodes c3
until_says 'this gateway waits' cat "$tmp/gateway.log"
run '4|5' at gateway --timeout 1000 kv get k && errs 'this gateway waits for cluster version 7'

case_of 'a rolling upgrade after finalize'
until_does "$released" -e "$(address_of c1)" cluster finalize
until_says before at gateway kv get k
for program in "$current" "$released"; do
    FLOTILLA_ENDPOINT=$(address_of c3) until_says 7 cluster_version
    stop_last_node
    f=$program start_nodes c3
    until_does at c3 kv put k after
done
run 0 stop_nodes

case_of 'a forgotten store'
unpack_nodes "$archive"
rm "$tmp"/*.log
f=$released start_nodes
until_does "$f" kv put k before
for process in "${node_pids[@]:0:2}"; do kill "$process" && run 0 wait "$process"; done
forgotten=${node_pids[2]} node_pids=("$forgotten")
start_option=--migrate start_nodes c1 c2
until_does "$f" kv put k after
until_says "$too_old" cat "$tmp/c3.log"
until_says "$too_old" cat "$tmp/c1.log" "$tmp/c2.log"
until_says down state_of_store_3
run '3|4|5' at c3 --timeout 2000 kv put k forgotten
run 0 "$f" kv get k -o raw && is after
run 0 cluster_version && is 7
node_pids=("${node_pids[@]:1}" "$forgotten")
stop_last_node
start_option=--migrate start_nodes c3
until_says "$current_version" cluster_version
until_does "$f" region check
run 0 "$f" kv get k -o raw && is after
run 1 grep level=error "$tmp/c1.log" "$tmp/c2.log"
run 0 stop_nodes

case_of 'a founder with the released program'
rm -r "$nodes"/c? "$tmp"/*.log
for name in c1 c2; do run 0 env -C "$nodes" "$f" init --config $name.lua; done
run 0 env -C "$nodes" "$released" init --config c3.lua
start_nodes c1 c2
f=$released start_nodes c3
until_says "$too_old" cat "$tmp/c3.log"
stop_last_node
start_nodes c3
until_does "$f" namespace create new --mode txn
until_does "$f" cluster finalize
until_says "$current_version" cluster_version
until_does "$f" region check
run 0 stop_nodes
finish
