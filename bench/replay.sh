#!/usr/bin/env bash
# How fast and how exact the replay of recorded load is.
#
#   bench/replay.sh day [HOURS]            the CPU time for a made-up day: 1,000 regions, ten stores, moving hot spots, a failure
#   bench/replay.sh record DIR [MINUTES]   an hour of light, shifting load on five real nodes; keeps the capture and logs in DIR
#   bench/replay.sh compare DIR            fails unless the replayed moves and splits are within a third of the real ones
#
# SEED (1) decides the load of `record`.
set -uo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
need_program
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "$flotilla")/../lib/libflotilla.so}
export LUA_PATH="$root/?.lua;$root/client/lua/?.lua;;"
tmp=$(mktemp -d)
trap 'cluster_kill_all; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM

day() {
    luajit "$root/bench/replay.lua" day "${1:-24}" >"$tmp/capture" || die 'no capture'
    TIMEFORMAT='both policies: %1U s user, %1S s system, %1R s elapsed'
    time "$flotilla" policy preview --from "$tmp/capture" --replay 24h --set load.tolerance=0.3 | sed -n '/^Replay/,$p'
}

record() {
    local dir=$1 i kind
    local config="storage = { ballast_bytes = 0, segment_bytes = '16MiB' }, policy = { params = {
      split = { max_bytes = 4 * 2^20, min_bytes = 2^16, max_ops = 200 }, placement = { weigh_ops = 20, weigh_bytes = 4 * 2^20, free_min = 0 } } },"
    mkdir "$dir" || die 'DIR must not exist yet'
    cluster_run "$tmp" 3 "$config"
    for i in 4 5; do
        { cluster_join "$tmp" $i "$config" && cluster_start $i; } || die "node $i did not join"
    done
    luajit "$root/bench/replay.lua" load "${2:-60}" || die 'the load has failed'
    "$flotilla" policy capture "$dir/capture.jsonl" || die 'no capture'
    cp "$tmp"/*.log "$dir"
    for kind in move split; do
        echo "${kind}s $(cat "$dir"/*.log | grep -cE "kind\W+$kind\W.*verdict\W+accepted")"
    done | tee "$dir/counts"
    cluster_stop || die 'a node did not stop cleanly'
    times
}

compare() {
    "$flotilla" policy preview --from "$1/capture.jsonl" --replay 24h | sed -n '/^Replay/,$p' | tee "$tmp/replay"
    awk 'NR == FNR { real[$1] = $2; next }
         $1 in real { printf "%s: %d in the logs, %d replayed\n", $1, real[$1], $3; good += 9 * ($3 - real[$1]) ^ 2 <= real[$1] ^ 2 }
         END { exit good != 2 }' "$1/counts" "$tmp/replay"
}

case ${1:-}:$# in
day:[12] | record:[23] | compare:2) "$@" ;;
*) die 'usage: day [HOURS] | record DIR [MINUTES] | compare DIR' ;;
esac
