#!/usr/bin/env bash
# Runs the tests in groups (lanes), and compares the time of each lane with its budget. Exits with 1 if anything failed.
#
#   scripts/test.sh [LANE]...      default: all
#
# Lanes: dev (unit tests, Lua specs and source checks, with ASan and UBSan), release (tests with real processes), tsan
# (tests of threads, with the thread sanitizer), fuzz (libFuzzer replays the corpus, with limits of memory and time).
# Skipped tests print their reasons, and the last line has the totals. Seeds are fixed and runs are limited by counts,
# not by time, so a commit always gets the same result (docs/internals/decisions/0003). FUZZ_SEED=random mutates the
# fuzz corpus in another way each time.
#
# Tests with real processes run in parallel, so one may exceed a time limit only because of the others. If one fails, it
# runs again, alone. If it then passes, it counts as passed, and the summary names it. Tests that look for lost data
# (label "data") do not run again. If more than three tests have failed, none runs again.
set -uo pipefail
cd "$(dirname "$0")/.."
jobs=${JOBS:-$(nproc)}
export FUZZ_MUTANTS_FACTOR=${FUZZ_MUTANTS_FACTOR:-5} # five times as many mutated inputs as `make check`
lanes=("$@")
[ ${#lanes[@]} -gt 0 ] || lanes=(dev release tsan fuzz)

passed=0 failed=0 skipped=0
only_alone=() # tests that failed in parallel with others, and passed alone
report=()
began=$SECONDS

# junit FILE ATTRIBUTE: prints a total from ctest's report FILE. ATTRIBUTE is tests, failures or skipped.
junit() {
    grep -m1 -A8 '<testsuite' "$1" | tr '\n\t' '  ' | sed -n "s/.* $2=\"\([0-9]*\)\".*/\1/p"
}

# run_alone DIR: repeats the tests that have just failed, one after another, except those with the label "data". Sets
# `rescued` to the number of tests that pass now.
run_alone() {
    local log=$1/Testing/Temporary/LastTestsFailed.log names name
    rescued=0
    names=$(sed 's/^[0-9]*://' "$log")
    for name in $names; do
        if (cd "$1" && ctest -N -L data) | grep -q ": $name\$"; then
            echo "== $name looks for lost data, so it does not run again"
            continue
        fi
        echo "== once more, alone: $name"
        (cd "$1" && ctest -R "^${name//./\\.}\$" --no-tests=error --output-on-failure) || continue
        rescued=$((rescued + 1))
        only_alone+=("$name")
    done
}

# lane NAME BUDGET_SECONDS PRESET TARGET LABELS PARALLEL: builds TARGET of PRESET, and runs the tests with these labels,
# at most PARALLEL at a time. Adds the results to the totals and to `report`. The label "node" marks tests with real
# processes.
lane() {
    local name=$1 budget=$2 preset=$3 target=$4 labels=$5 parallel=$6 t0=$SECONDS rescued
    local dir=$PWD/build/$preset note='' built tests fails skips
    echo "== lane $name: preset $preset, labels $labels, budget $budget s"
    mkdir -p "$dir"
    if ! { cmake --preset "$preset" && cmake --build "$dir" -t "$target" -j"$jobs"; } >"$dir/build.log" 2>&1; then
        tail -40 "$dir/build.log"
        failed=$((failed + 1))
        report+=("$(printf '%-8s %5d s of %4d s   THE BUILD FAILED' "$name" $((SECONDS - t0)) "$budget")")
        return
    fi
    built=$((SECONDS - t0))
    rm -f "$dir/$name.xml"
    (cd "$dir" && ctest -L "$labels" --no-tests=error --output-on-failure --output-junit "$dir/$name.xml" -j"$parallel")
    grep -hE '^(SKIP|skip)' "$dir/Testing/Temporary/LastTest.log" 2>/dev/null | sort -u
    if [ -f "$dir/$name.xml" ]; then
        tests=$(junit "$dir/$name.xml" tests)
        fails=$(junit "$dir/$name.xml" failures)
        skips=$(junit "$dir/$name.xml" skipped)
        if [ "$fails" -gt 0 ] && [ "$fails" -le 3 ] && [ "$labels" = node ]; then
            run_alone "$dir"
            fails=$((fails - rescued))
        fi
        passed=$((passed + tests - fails - skips))
        failed=$((failed + fails))
        skipped=$((skipped + skips))
    else
        failed=$((failed + 1))
        note='   NO TEST RAN'
    fi
    [ $((SECONDS - t0)) -le "$budget" ] || note="$note   over budget"
    report+=("$(printf '%-8s %5d s of %4d s   build %d s%s' "$name" $((SECONDS - t0)) "$budget" "$built" "$note")")
}

for name in "${lanes[@]}"; do
    case $name in
    dev) lane dev 420 dev all 'unit|spec|tidy' "$jobs" ;;
    release) lane release 420 release node_tests 'node' "$jobs" ;;
    tsan) lane tsan 120 tsan thread_tests 'threads' 1 ;;
    fuzz) lane fuzz 240 fuzz fuzz_programs 'fuzz' "$jobs" ;;
    *)
        echo "test: unknown lane \"$name\" (dev, release, tsan, fuzz)" >&2
        exit 2
        ;;
    esac
done

printf '\nlane       took, of its budget\n'
printf '%s\n' "${report[@]}"
printf 'total    %5d s of 1200 s\n\n' $((SECONDS - began))
[ ${#only_alone[@]} -eq 0 ] || echo "passed only when they ran alone: ${only_alone[*]}"
echo "flotilla: $passed passed, $failed failed, $skipped skipped"
[ $failed -eq 0 ] && [ $passed -gt 0 ]
