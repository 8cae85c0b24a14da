#!/usr/bin/env bash
# Builds and runs the tests in groups (lanes). Exits with 1 if anything failed; no test gets a second try.
#
#   scripts/test.sh [LANE]...      default: smoke sim dev, which is make test; make test-system is system tsan
#
#   smoke   release build: a dozen tests with real processes, which assert no time and no leader (tests/README.md)
#   system  release build: all other tests with real processes, and the long ones of RocksDB, one for each core
#   sim     release build: seeds and long tests of the simulators, and specs of policies on simulated clusters
#   dev     ASan and UBSan: unit tests, fuzz targets, Lua specs, checks of the source
#   check   the same without the tests in tests/slow.txt, and those that no change can affect: make check
#   tsan    thread sanitizer: the tests of threads
#   long    ASan and UBSan: those long tests and specs; part of make test-deep
#
# JOBS is the number of cores to use. Seeds are fixed and runs are limited by counts, not by time, so a commit always
# gets the same result (docs/internals/decisions/0003).
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
jobs=${JOBS:-$(nproc)}
lanes=("$@")
[ ${#lanes[@]} -gt 0 ] || lanes=(smoke sim dev)
for name in "${lanes[@]}"; do
    [[ $name =~ ^(smoke|system|sim|dev|check|tsan|long)$ ]] && continue
    echo "test: unknown lane \"$name\" (smoke, system, sim, dev, check, tsan, long)" >&2
    exit 2
done

passed=0 failed=0 skipped=0
times=() skips=() failures=() # lines of the summary

# ---- Building -------------------------------------------------------------------------------------------------

# build PRESET TARGET: prints a line for each tenth of the work, and the compiler's messages if it fails.
build() {
    local log=build/$1/build.log line tenths=0
    mkdir -p "build/$1"
    { cmake --preset "$1" && NINJA_STATUS='[%f/%t] ' cmake --build "build/$1" -t "$2" -j"$jobs"; } 2>&1 | tee "$log" |
        while read -r line; do
            [[ $line =~ ^\[([0-9]+)/([0-9]{3,})\] ]] || continue
            ((10 * BASH_REMATCH[1] / BASH_REMATCH[2] > tenths)) || continue
            tenths=$((10 * BASH_REMATCH[1] / BASH_REMATCH[2]))
            echo "building $1: ${BASH_REMATCH[1]} of ${BASH_REMATCH[2]}"
        done && return
    grep -vE '^(\[[0-9]+/[0-9]+\]|--) ' "$log" | tail -40
    return 1
}

# Tests often wait, most of all those with real processes. Meanwhile the builds of later lanes run at the lowest priority,
# in a session of their own (see tests/isolated.sh). Each lane then finishes its build, and reports any error.
ahead=''
start_building_ahead() { # PRESET: that of the running tests, which is left alone
    local work=''
    [[ $1 = dev || ! ${lanes[*]} =~ dev|check ]] ||
        work+="cmake --preset dev && cmake --build build/dev -j$jobs && scripts/lint.sh;"
    [[ $1 = tsan || ! ${lanes[*]} =~ tsan ]] || work+="cmake --preset tsan && cmake --build build/tsan -j$jobs -t thread_tests;"
    [[ $1 = dev || ! ${lanes[*]} =~ dev|check ]] || work+='tools/check_new_files.sh shellcheck' # it records what has passed
    [ -n "$work" ] || return 0
    setsid chrt --idle 0 bash -c "echo 19 >/proc/self/autogroup; $work" >/dev/null 2>&1 &
    ahead=$!
}
stop_building_ahead() {
    [ -n "$ahead" ] || return 0
    kill -TERM -- -"$ahead" 2>/dev/null
    wait "$ahead" 2>/dev/null
    while pgrep -g "$ahead" -r R,S,D >/dev/null; do sleep 0.1; done # ninja first ends its compilers
    ahead=''
}
trap stop_building_ahead EXIT
trap 'exit 130' INT TERM HUP

# ---- Running --------------------------------------------------------------------------------------------------

# total FILE ATTRIBUTE: prints a total from ctest's JUnit report. ATTRIBUTE is tests, failures or skipped.
total() { sed -n "/<testcase/q; s/.*\b$2=\"\([0-9]*\)\".*/\1/p" "$1"; }

# run_tests LANE PRESET CTEST_OPTION...: adds the results to the summary.
run_tests() {
    local dir=$PWD/build/$2 status=0 fails=0 not_run
    local report=$dir/$1.xml log=$dir/$1.log
    rm -f "$report"
    ctest --test-dir "$dir" --no-tests=error --output-on-failure --output-junit "$report" "${@:3}" |
        grep --line-buffered -v '^ *Start *[0-9]*: ' || status=1
    if [ -f "$report" ]; then
        cp "$dir/Testing/Temporary/LastTest.log" "$log"
        fails=$(total "$report" failures) not_run=$(total "$report" skipped)
        passed=$((passed + $(total "$report" tests) - fails - not_run)) skipped=$((skipped + not_run))
        mapfile -t -O ${#skips[@]} skips < <(awk '/^[0-9]+\/[0-9]+ Test: / { test = $3 }
            sub(/^([a-z-]+: )?(SKIP|skip)( in part)?: /, "") { print "skipped in " test ": " $0 }' "$log" | sort -u)
        mapfile -t -O ${#failures[@]} failures < <(
            sed -n "s|.*<testcase name=\"\([^\"]*\)\".*status=\"fail\".*|FAILED: \1 (build/$2/$1.log)|p" "$report")
    fi
    if [ $status -ne 0 ] && [ "$fails" -eq 0 ]; then
        fails=1
        failures+=("FAILED: ctest could not run all tests of lane $1")
    fi
    failed=$((failed + fails))
}

# Prints "TEST CHECKSUM" for the tests of the dev build that no .c file or internal header can affect, except through
# their own program. The checksum covers this program, all other files of the tree, the installed packages and
# the environment.
test_inputs() {
    local common name program
    common=$({
        git ls-files -z --cached --others --exclude-standard -- ':!*.c' ':!runtime/*.h' ':!sim/*.h' |
            xargs -0 cksum /var/lib/dpkg/status runtime/net/method.h # node.access_test reads it as text
        env -u _ -u OLDPWD -u SHLVL | sort
    } 2>&1 | cksum)
    ctest --test-dir build/dev -N | sed -n 's/^ *Test *#[0-9]*: //p' | while read -r name; do
        program=build/dev/bin/${name/./_}
        case $name in
        spec.busted | tidy.eslint | tidy.runners | tidy.types) echo "$name $common" ;;
        *_test | fuzz.*) [ ! -f "$program" ] || echo "$name $common $(cksum <"$program")" ;;
        esac
    done
}

# run_affected_tests CTEST_OPTION...: leaves out the slow tests, and those that have passed with the same inputs.
run_affected_tests() {
    local record=build/dev/check.passed inputs='' same left_out
    # Without git the files are not known, and a random seed is a new input.
    [[ ! -e .git || ${FUZZ_SEED:-} = random ]] || inputs=$(test_inputs)
    mapfile -t same < <(grep -sxFf $record <<<"$inputs" | grep .)
    left_out=$(printf '%s\n' "${same[@]%% *}" | sed 's/ *#.*//; /^$/d' tests/slow.txt - | paste -sd'|')
    run_tests check dev -E "^($left_out)\$" "$@"
    [ ${#same[@]} -eq 0 ] || skips+=("not repeated: ${#same[@]} tests that have passed with the same inputs ($record)")
    {
        printf '%s\n' "${same[@]}"
        sed -n 's/.*<testcase name="\([^"]*\)".*status="run".*/^\1 /p' build/dev/check.xml | grep -f - <(echo "$inputs")
    } >$record
}

# Sets `cpu` to the CPU seconds of all child processes that have ended.
read_cpu() {
    local stat
    read -ra stat </proc/$$/stat
    cpu=$(((stat[15] + stat[16]) / 100))
}

# lane NAME PRESET TARGET CTEST_OPTION...
lane() {
    local began=$SECONDS built cpu_before
    read_cpu
    cpu_before=$cpu
    printf '\n== lane %s, after %d s\n' "$1" $SECONDS
    if ! build "$2" "$3"; then
        failed=$((failed + 1))
        failures+=("FAILED: the build of lane $1 (build/$2/build.log)")
        return
    fi
    built=$SECONDS
    start_building_ahead "$2"
    if [ "$1" = check ]; then run_affected_tests "${@:4}"; else run_tests "$1" "$2" "${@:4}"; fi
    stop_building_ahead
    read_cpu
    times+=("$(printf '%-6s %6d %6d %6d' "$1" $((built - began)) $((SECONDS - built)) $((cpu - cpu_before)))")
}

# ASan records a stack at each malloc and free. Short ones find the same errors; ctest by itself shows the whole stacks.
# With fewer than two frames it would report no leaks.
short_stacks=malloc_context_size=3:${ASAN_OPTIONS:-}

for name in "${lanes[@]}"; do
    lanes=("${lanes[@]:1}") # the later ones
    case $name in
    smoke) lane smoke release node_tests -L smoke -j"$jobs" ;;
    system) lane system release node_tests -L 'node|system' -LE smoke -j"$jobs" ;;
    sim) lane sim release node_tests -L sim -j$((jobs + 1)) ;;
    dev) ASAN_OPTIONS=$short_stacks lane dev dev all -L 'unit|spec|tidy' -j$((jobs + 1)) ;;
    check) lane check dev all -L 'unit|spec|tidy' -j$((jobs + 1)) ;;
    tsan) lane tsan tsan thread_tests -L threads -j1 ;;
    long) lane long dev all -L long -j"$jobs" ;;
    esac
done

printf '\nlane    build  tests    CPU (seconds)\n'
printf '%s\n' "${times[@]}" '' "${skips[@]}" "${failures[@]}"
echo "flotilla: $passed passed, $failed failed, $skipped skipped in $SECONDS s"
[ $failed -eq 0 ] && [ $passed -gt 0 ]
