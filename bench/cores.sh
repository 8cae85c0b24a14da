#!/usr/bin/env bash
# Compares one store on this machine with several (machine.stores), with the same memory, regions and load.
#
#   STORES="1 2" OPS="put get" SECONDS_EACH=3 bench/cores.sh      at most 8 stores
#
# 100,000 keys with values of 128 bytes lie in 8 regions, which the stores share evenly. A row has the rate, latencies,
# the CPU time of all stores for an operation, and how busy the busiest event loop was. The load generator needs a core
# too, so the rate grows with the stores only on a machine that has cores to spare.
# shellcheck disable=SC2119 # node_start needs no arguments
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
need_program
loadgen=$(dirname "$flotilla")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'node_kill; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

retry() {
    local tries
    for ((tries = 0; tries < 100; tries++)); do
        "$@" >"$dir/out" 2>&1 && return
        sleep 0.1
    done
    die "$* fails: $(cat "$dir/out")"
}

# start STORES: starts a machine, and deals its regions out to the stores.
start() {
    local port i ids
    port=$(free_ports "$1") || die 'there are no free ports'
    node_dir=$dir/$1
    mkdir "$node_dir"
    echo "return { data_dir = '$node_dir/data', address = '127.0.0.1:$port', http = { address = '' }, memory_bytes = '4GiB',
        machine = { stores = $1 }, policy = { interval_ms = 200,
        params = { split = { max_ops = 1e9 }, merge = { merges_max = 0 }, balance = { moves_max = 0 } } } }" >"$node_dir/node.lua"
    "$flotilla" init --config "$node_dir/node.lua" >/dev/null || die 'init failed'
    node_start || die 'the stores did not start'
    mapfile -t ids < <(sed -n 's/^store //p' "$dir/$1"/data/{,*/}IDENT 2>/dev/null)
    for ((i = 0; i < 8; i++)); do retry "$flotilla" region split "$(printf 'k%015d' $((i * 12500)))"; done
    for ((i = 0; i < 8; i++)); do
        ((i % $1 == 0)) || retry "$flotilla" console --eval \
            "admin.region.move { id = admin.region.find { key = '$(printf 'k%015d' $((i * 12500)))' }.id, from = 1, to = ${ids[i % $1]} }"
    done
    retry "$flotilla" console --eval 'for _, r in ipairs(admin.region.list()) do assert(#admin.region.show { id = r.id }.peers == 1 and not admin.region.show { id = r.id }.to) end'
    "$loadgen" --op get --keys 100000 --seconds 0.1 --warm 0 >/dev/null || die 'the keys could not be written'
}

# Prints the CPU time of each process's first thread, which runs its event loop, in 1/100 s.
loop_times() { for one in ${pids//,/ }; do awk '{ print $14 + $15 }' "/proc/$one/task/$one/stat"; done; }

each=${SECONDS_EACH:-3}
printf '%-7s %-4s %10s %8s %8s %10s %14s\n' stores op 'per s' 'p50 ms' 'p99 ms' 'CPU us/op' 'busiest loop %'
for stores in ${STORES:-1 2}; do
    start "$stores"
    pids=$(pgrep -d, -P "$pid") || pids=$pid
    for op in ${OPS:-put get}; do
        loop_times >"$dir/before"
        row=$("$loadgen" --op "$op" --keys 100000 --value 128 --callers 256 --connections 4 --seconds "$each" --warm 0 --no-fill \
            --pid "$pids" --brief) || die "the load failed ($op, $stores stores)"
        read -r rate p50 p99 _ cpu <<<"$row"
        busiest=$(loop_times | paste - "$dir/before" | awk -v s="$each" '$1 - $2 > m { m = $1 - $2 } END { printf "%.0f", m / s }')
        printf '%-7s %-4s %10s %8s %8s %10s %14s\n' "$stores" "$op" "$rate" "$p50" "$p99" "$cpu" "$busiest"
    done
    node_stop
done
