#!/usr/bin/env bash
# Lists the branches of consensus, regions, storage and the placement driver that no simulated run has taken.
#
#   scripts/sim-coverage.sh [SEEDS]      default: 100
#
# Simulates SEEDS storms, SEEDS single Raft groups and SEEDS / 10 whole clusters. Prints each source line that has such
# branches, with their number, and then the totals of each layer. Omits lines that assert or log. Builds the preset
# `coverage`. SEED=N: the first seed. KEEP=1: adds to the coverage of earlier runs.
set -euo pipefail
cd "$(dirname "$0")/.."
seeds=${1:-100}
first=${SEED:-1}
jobs=${JOBS:-$(nproc)}
build=build/coverage
layers=(raft region storage pd)

cmake --preset coverage >/dev/null
cmake --build --preset coverage -j"$jobs" --target flotilla raft_sim >"$build/build.log" 2>&1 || {
    tail -30 "$build/build.log"
    exit 1
}
[ -n "${KEEP:-}" ] || find "$build" -name '*.gcda' -delete

# run COMMAND...: runs simulations. A process that ends with an assertion is missing in the coverage: abort() writes no
# counters.
run() {
    echo "coverage: $*" >&2
    "$@" >"$build/run.log" 2>&1 || echo "coverage: exit code $?, see $build/run.log" >&2
}
run $build/bin/raft_sim --seed "$first" --seeds "$seeds"
run $build/bin/flotilla sim --seed "$first" --seeds $((seeds / 10 + 1)) --jobs "$jobs" --no-shrink
run $build/bin/flotilla sim --storm --seed "$first" --seeds "$seeds" --jobs "$jobs"

root=$PWD/
cd $build # gcov may print source names relative to this folder
for layer in "${layers[@]}"; do
    find "runtime/$layer/CMakeFiles/layer_$layer.dir" -name '*.gcda' -print0 | sort -z |
        xargs -0 gcov --branch-probabilities --branch-counts --stdout 2>/dev/null |
        awk -v root="$root" -v layer="$layer" '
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
                sub(/^([.][.]\/)+/, "", file)
                wanted = file ~ "^runtime/" layer "/.*[.]c$"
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
                printf "%s: %d of %d branches never taken\n", layer, never, total > "/dev/stderr"
            }'
done
