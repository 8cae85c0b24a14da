#!/usr/bin/env bash
# Offers three stores three times the load that they can serve, and compares the results with their goals. It takes
# about three minutes. bench/README.md has the method.
#
#   bench/overload.sh [puts|transactions|calls|scripts]...      default: all
#
# SECONDS_EACH (10, at least 3): duration of a burst. PEAK: successful answers a second, instead of measuring them.
# FLOTILLA, LOADGEN: other programs than those of the release build.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=clusters.sh
. bench/clusters.sh
need_program
export LOADGEN=${LOADGEN:-$project_root/build/release/bin/loadgen} FLOTILLA=$flotilla
[ -x "$LOADGEN" ] || die "there is no $LOADGEN: run make build-all first (or set LOADGEN)"
loads=("$@")
[ $# -gt 0 ] || loads=(puts transactions calls scripts)
for load in "${loads[@]}"; do
    [[ $load = @(puts|transactions|calls|scripts) ]] || die "unknown load \"$load\" (puts, transactions, calls, scripts)"
done
ulimit -n "$(ulimit -Hn)"
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'kill_clusters; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
deadline_ms=1000

for load in "${loads[@]}"; do
    start_cluster "$load" "$flotilla" "$dir/$load" 3 "policy = { interval_ms = 0 }, storage = { ballast_bytes = 0 },
  redis = { address = '127.0.0.1:0', databases = { 'app' }, timeout_ms = $deadline_ms },"
    case $load in
    puts) retry "$flotilla" namespace create app ;;
    transactions)
        retry "$flotilla" namespace create app --mode txn
        split_for 2 app k000000005000000
        ;;
    calls) retry "$flotilla" app push bench/tenant_app -n app ;;
    scripts) retry "$flotilla" namespace create app --mode redis ;;
    esac
    retry lead 1 app a
    python3 -B bench/programs/overload.py "$load" "$cluster_dir" $deadline_ms || die "the load $load has failed"
    kill_clusters
done
