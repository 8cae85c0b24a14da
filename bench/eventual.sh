#!/usr/bin/env bash
# Measures puts into three namespaces: a strong one, an eventual one, and an eventual one with a merge function. They
# are in one cluster of three nodes on this machine.
#
#   REPS=3 SECONDS_EACH=2 bench/eventual.sh
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
loadgen=$(dirname "$flotilla")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
clean_up() {
    cluster_kill_all
    rm -rf "$tmp"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

cluster_run "$tmp" 3 'policy = { interval_ms = 0 }, storage = { ballast_bytes = 0 },'
for ((i = 0; i < 50; i++)); do
    "$flotilla" namespace create strong >/dev/null 2>&1
    "$flotilla" namespace create eventual --mode eventual >/dev/null 2>&1
    "$flotilla" namespace create union --mode eventual --merge union >/dev/null 2>&1 && break
    sleep 0.2
done
pids=$(IFS=,; echo "${cluster_pids[*]}")
printf '%-10s %8s %12s %9s %9s %9s %12s\n' namespace callers puts/s 'p50 ms' 'p99 ms' 'p99.9 ms' 'CPU us/put'
for callers in 1 16 256; do
    for ((rep = 0; rep < ${REPS:-3}; rep++)); do
        for ns in 2:strong 3:eventual 4:union; do # id:name; the ids follow from the order of creation
            read -r ops p50 p99 p999 cpu < <("$loadgen" --op put --no-fill --brief --callers $callers --connections $((callers < 4 ? callers : 4)) \
                --seconds "${SECONDS_EACH:-2}" --namespace "${ns%:*}" --pid "$pids")
            printf '%-10s %8s %12s %9s %9s %9s %12s\n' "${ns#*:}" $callers "$ops" "$p50" "$p99" "$p999" "$cpu"
        done
    done
done
