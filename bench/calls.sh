#!/usr/bin/env bash
# Measures calls over regions and large calls on three nodes, and compares the results with their goals.
# bench/README.md has the method.
#
#   bench/calls.sh [split|wait|memory]...      default: all; `memory` takes more than five minutes
#
# REPS (5) runs for each row of `split` and `wait`. SCALE=0.1 makes all calls smaller, to try the script.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=clusters.sh
. bench/clusters.sh
need_program
parts=("$@")
[ $# -gt 0 ] || parts=(split wait memory)
for part in "${parts[@]}"; do
    [[ $part = @(split|wait|memory) ]] || die "unknown part \"$part\" (split, wait, memory)"
done
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'kill_clusters; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# Store 1 leads the namespace `whole`, and the keys of `parts` before "m". Store 2 leads the others. The policies do not
# run, so that stays.
start_nodes() {
    local name
    start_cluster "$1" "$flotilla" "$dir/$1" 3 "policy = { interval_ms = 0 }, storage = { ballast_bytes = 0 },
  redis = { address = '127.0.0.1:0', databases = { 'whole', 'parts' } },"
    for name in whole parts; do
        retry "$flotilla" namespace create $name --mode redis
        retry "$flotilla" region split -n $name a
        retry lead 1 $name a
    done
    retry "$flotilla" region split -n parts m
    retry lead 2 parts m
}

for part in "${parts[@]}"; do
    names=("$part") clusters=()
    [ "$part" != split ] || names=(small medium large)
    for name in "${names[@]}"; do
        start_nodes "$name"
        clusters+=("$(sed -n 's/^ready.* redis on [^:]*:\([0-9]*\).*/\1/p' "$cluster_dir/1.ready") ${cluster_pids[*]}")
    done
    PYTHONPATH=tests/redis python3 -B bench/programs/calls_load.py "$part" "${REPS:-5}" "${SCALE:-1}" "${clusters[@]}" ||
        die "the part $part has failed"
    kill_clusters
done
