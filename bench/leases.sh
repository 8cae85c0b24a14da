#!/usr/bin/env bash
# Measures what region.lease_reads = false costs: gets in two clusters of three nodes on this machine, in turn. A real
# network adds its round trip to each get without a lease.
#
#   REPS=3 SECONDS_EACH=1 bench/leases.sh
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
loadgen=$(dirname "$flotilla")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
started=()
trap 'cluster_pids+=("${started[@]}"); cluster_kill_all; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

declare -A endpoints
for leases in true false; do
    cluster_run "$dir/$leases" 3 \
        "region = { lease_reads = $leases }, policy = { interval_ms = 0 }, storage = { ballast_bytes = 0 },"
    endpoints[$leases]=$FLOTILLA_ENDPOINT
    started+=("${cluster_pids[@]}")
    cluster_pids=()
done

echo 'callers  gets/s with leases  without  ratio   p50 ms with leases  without'
for callers in 1 16 256; do
    for ((rep = 0; rep < ${REPS:-3}; rep++)); do
        for leases in true false; do
            FLOTILLA_ENDPOINT=${endpoints[$leases]} "$loadgen" --op get --keys 10000 --brief --callers "$callers" \
                --connections $((callers < 4 ? callers : 4)) --warm 0.2 --seconds "${SECONDS_EACH:-1}" ||
                die 'the load has failed'
        done
    done >"$dir/results"
    awk -v callers="$callers" '
        { gets[NR % 2] += $1; p50[NR % 2] += $2 }
        END {
            n = NR / 2
            printf "%7d %19d %8d %6.2f %20.3f %8.3f\n", callers, gets[1] / n, gets[0] / n, gets[0] / gets[1],
                p50[1] / n, p50[0] / n
        }' "$dir/results"
done
