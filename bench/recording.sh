#!/usr/bin/env bash
# Prints the share of a busy node's CPU time that goes to recording its load, and fails at 2 %. The node is the PD
# leader, and runs the cheapest calls. day_bench has the cost of many regions.
#
#   SECONDS_EACH=31 bench/recording.sh      needs perf (make deps-bench) and the permission to use it
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'cluster_kill_all; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

cluster_run "$dir" 1 'storage = { ballast_bytes = 0 },'
{ "$flotilla" namespace create app --mode txn && "$flotilla" app push bench/app -n app; } >/dev/null || die 'there is no app'
perf record -q -e cpu-clock -F 499 --call-graph fp -p "${cluster_pids[1]}" -o "$dir/samples" -- \
    "$(dirname "$flotilla")/callgen" --namespace app --callers 64 --seconds "${SECONDS_EACH:-31}" increment "$FLOTILLA_ENDPOINT" ||
    die 'perf or the load has failed'
# An upper bound: these functions also keep the statistics of procedures and of hot keys.
perf script -F ip,sym --no-inline -i "$dir/samples" | awk -v RS= '
    /procedure_stats_add|region_hold_count_cpu|node_heat_|node_latency_/ { recording++ }
    END {
        printf "recording: %d of %d samples, %.2f %%\n", recording, NR, 100 * recording / NR
        exit recording == 0 || recording >= 0.02 * NR
    }'
