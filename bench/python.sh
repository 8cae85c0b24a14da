#!/usr/bin/env bash
# Measures the gets of one Python process: the asyncio client and the blocking one, beside the client of release 0.3.
# They take turns on one node, with the same libflotilla.
#
#   TURNS=5 SECONDS_EACH=2 bench/python.sh
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'cluster_kill_all; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM
FLOTILLA_LIBRARY=$(dirname "$flotilla")/../lib/libflotilla.so
export FLOTILLA_LIBRARY PYTHONDONTWRITEBYTECODE=1

git archive "$(commit_of 0.3)" client/python | tar -x -C "$tmp" || die "release 0.3 is not in this clone's history"
cluster_run "$tmp" 1 'storage = { ballast_bytes = 0 },'

# measure NAME ROOT WAY
measure() {
    local result
    result=$(PYTHONPATH=$2/client/python /usr/bin/python3 bench/programs/python_gets.py "$3" "${SECONDS_EACH:-2}") || die "$1 has failed"
    echo "$1|${result/ /|}" >>"$tmp/results"
}
for ((turn = 0; turn < ${TURNS:-5}; turn++)); do
    measure '100 tasks, to_thread, 0.3' "$tmp" to_thread
    measure '100 tasks, to_thread' . to_thread
    measure '100 tasks, asyncio client' . asyncio
    measure 'one caller, 0.3' "$tmp" blocking
    measure 'one caller' . blocking
done
awk -F'|' '
    !($1 in turns) { names[++count] = $1 }
    { turns[$1]++; rate[$1] += $2; cpu[$1] += $3 }
    END {
        printf "%-28s %9s %9s %14s\n", "", "gets/s", "of 0.3", "CPU us a get"
        for (i = 1; i <= count; i++) {
            name = names[i]
            if (name ~ /0\.3$/) released = rate[name]
            printf "%-28s %9.0f %9.2f %14.1f\n", name, rate[name] / turns[name], rate[name] / released, cpu[name] / turns[name]
        }
    }' "$tmp/results"
