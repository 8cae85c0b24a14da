#!/usr/bin/env bash
# Measures the price of a history: writes with and without one, scans of a snapshot and of the present, and the size of
# a store under a steady load. Writes run on a new cluster each, long enough for compactions to drop old history.
#
#   REPS=3 SECONDS_EACH=5 NODES=3 DISK_SECONDS=240 bench/history.sh [writes|scans|disk]...
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
bin=$(dirname "$flotilla")
[[ -x $bin/loadgen ]] || die "$bin lacks the benchmarks: run make build-all first"
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
reps=${REPS:-3} each=${SECONDS_EACH:-5} writer=''
clean_up() {
    [ -z "$writer" ] || kill "$writer" 2>/dev/null
    cluster_kill_all
    rm -rf "$tmp"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# new_cluster HISTORY: its namespace has the id 2, and a region for each half of the 100,000 keys
new_cluster() {
    cluster_kill_all
    rm -rf "$tmp/cluster"
    mkdir "$tmp/cluster"
    cluster_run "$tmp/cluster" "${NODES:-3}" 'storage = { ballast_bytes = 0 },'
    "$flotilla" namespace create app --mode txn --history "$1" >/dev/null || die 'the namespace was not created'
    "$flotilla" -n app region split k000000000050000 >/dev/null || die 'the region was not split'
    "$bin/loadgen" --namespace 2 --op get --seconds 0.1 --warm 0 >/dev/null || die 'the keys were not written'
}

# measure CASE SIDE OPTION...: adds a result to $tmp/rows
measure() {
    local result pids
    pids=$(IFS=, && echo "${cluster_pids[*]}")
    result=$("$bin/loadgen" --namespace 2 --brief --connections 4 --seconds "$each" --pid "$pids" "${@:3}") ||
        die "requests have failed: $1"
    echo "$1 $2 $result" >>"$tmp/rows"
}

# report SIDE SIDE: prints the medians of each case, and their ratio
report() {
    printf '%-22s %14s %14s %6s %14s %14s\n' '' "$1 op/s" "$2 op/s" ratio "$1 cpu us" "$2 cpu us"
    sort -k1,2 -k3n "$tmp/rows" | awk -v a="$1" -v b="$2" '
        { i = ++n[$1, $2]; rate[$1, $2, i] = $3; cpu[$1, $2, i] = $7; if (!seen[$1]++) cases[++count] = $1 }
        END { for (c = 1; c <= count; c++) {
            k = cases[c]; m = int((n[k, a] + 1) / 2)
            printf "%-22s %14d %14d %6.2f %14.1f %14.1f\n", k, rate[k, a, m], rate[k, b, m],
                rate[k, b, m] / rate[k, a, m], cpu[k, a, m], cpu[k, b, m] } }'
    rm "$tmp/rows"
}

# write_steadily PUTS_PER_SECOND SECONDS: in the background
write_steadily() {
    "$bin/loadgen" --namespace 2 --op put --callers 64 --rate "$1" --warm 0 --seconds "$2" >/dev/null &
    writer=$!
}

wait_for_writer() {
    wait "$writer" || die 'the steady writes have failed'
    writer=''
}

writes() {
    local rep side
    for ((rep = 0; rep < reps; rep++)); do
        for side in none:0 history:5s; do
            new_cluster "${side#*:}"
            measure puts "${side%:*}" --op put --callers 256 --warm 15 --seconds $((6 * each))
            measure two-regions "${side%:*}" --op txn --callers 64 --seconds $((2 * each))
        done
    done
    report none history
}

# The last case is the worst: the snapshot is older than nearly every row.
scans() {
    local rep began
    new_cluster 10m
    for ((rep = 0; rep < reps; rep++)); do
        write_steadily 1000 $((2 * each + 3))
        measure beside-1000-puts/s plain --op scan
        measure beside-1000-puts/s snapshot --op scan --snapshot 0
        wait_for_writer
    done
    began=$(date +%s%3N)
    write_steadily 30000 10
    wait_for_writer
    for ((rep = 0; rep < reps; rep++)); do
        measure all-keys-changed plain --op scan
        measure all-keys-changed snapshot --op scan --snapshot $(($(date +%s%3N) - began))
    done
    report plain snapshot
}

disk() {
    local i seconds=${DISK_SECONDS:-240}
    new_cluster 20s
    write_steadily 10000 "$seconds"
    printf '%s\n' 'MiB of one engine, with 10,000 puts of 128 bytes a second and a history of 20 s:'
    for ((i = 1; i <= 12; i++)); do
        sleep $((seconds / 12))
        printf '%5d s %5d\n' $((i * (seconds / 12))) "$(du -sm "$(find "$tmp/cluster" -name db -type d | sort | head -1)" 2>/dev/null | cut -f1)"
    done
    wait_for_writer
}

[ $# -gt 0 ] || set -- writes scans disk
for part; do
    case $part in
    writes) writes ;;
    scans) scans ;;
    disk) disk ;;
    *) die "unknown part \"$part\" (writes, scans, disk)" ;;
    esac
done
