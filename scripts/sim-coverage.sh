#!/usr/bin/env bash
# Lists the branches that random seeds of both simulators do not take.
#
#   scripts/sim-coverage.sh [SECONDS [PATH...]]      default: 600 s of CPU time; transactions, watches and hard rules
#
# Prints each source line that has such branches, with their number, and then the total. Omits lines that assert or log.
# With the path runtime/raft, single Raft groups are simulated too. SEED=N: the first seed. KEEP=1: adds to the coverage
# of earlier runs of the same code.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/sim-lib.sh
. scripts/sim-lib.sh
seconds=${1:-600} paths=("${@:2}") work=build/sim-coverage objects=()
[ ${#paths[@]} -gt 0 ] || paths=("${default_paths[@]}")

build_release flotilla
[ -n "${KEEP:-}" ] || rm -rf $work
mkdir -p $work
for source in $(sources_in "${paths[@]}"); do
    object=$work/${source//\//-}.o
    objects+=("$PWD/$object")
    [ -e "$object" ] || compile_like "$source" "$source" "$object" -O0 --coverage
done
compile_like sim/process/process.c sim/process/process.c $work/process.o -DFLOTILLA_COVERAGE
link_like flotilla $work/flotilla --coverage "$PWD/$work/process.o" "${objects[@]}"

if [[ " ${paths[*]} " == *' runtime/raft '* ]]; then
    build_release raft_sim
    link_like raft_sim $work/raft_sim --coverage "$PWD/$work"/runtime-raft-*.o
    $work/raft_sim --seed "${SEED:-1}" --seeds "$seconds" >$work/log || echo "coverage: raft_sim fails" >&2
fi

# A process that ends with an assertion is missing in the coverage: abort() writes no counters.
report() {
    echo "coverage: flotilla sim $* fails: $(reason $work/log)" >&2
    return 1
}
simulate_for "$seconds" $work/flotilla $work/log report || true
echo "coverage: $((runs - 1)) runs in $((used_ticks / 100)) s" >&2

gcov --branch-probabilities --branch-counts --stdout "${objects[@]}" 2>/dev/null | awk -v root="$PWD/" '
    # Ends a source line: prints it if some branches were never taken, and adds it to the totals.
    function flush() {
        skipped = "assert[(]|logger_"
        if (missing > 0 && text !~ skipped)
            printf "%s:%d: %d of %d branches%s: %s\n", file, line, missing, all,
                reached ? "" : ", never reached", text
        if (text !~ skipped) {
            total += all
            never += missing
        }
        all = missing = 0
    }
    /^ *-: *0:Source:/ {
        flush()
        file = substr($0, index($0, "Source:") + 7)
        sub(root, "", file)
        wanted = file ~ /[.]c$/
    }
    !wanted { next }
    /^branch / {
        all++
        missing += /never executed$/ || / taken 0( |$)/
        next
    }
    # A source line: "COUNT:LINE_NUMBER:TEXT". COUNT is ##### or ===== if the line never ran.
    /^ *[-0-9#=*]+: *[0-9]+:/ {
        flush()
        split($0, part, ":")
        line = part[2] + 0
        reached = part[1] !~ /#|=/
        text = substr($0, length(part[1]) + length(part[2]) + 3)
        sub(/^ +/, "", text)
    }
    END {
        flush()
        printf "%d of %d branches never taken\n", never, total > "/dev/stderr"
    }'
