#!/usr/bin/env bash
# Builds and runs the tests in groups (lanes). Exits with 1 if anything failed; no test gets a second try.
#
#   scripts/test.sh [--list] [LANE]...      default: smoke. --list only prints the lane, preset and name of each test
#
#   smoke   release build: some tests of every layer (tests/smoke.txt), which is make test
#   system  release build: all other tests with real processes, and the long ones of RocksDB, one for each core
#   sim     release build: all other seeds and long tests of the simulators, and specs on simulated clusters
#   tsan    thread sanitizer: the tests of threads
#   dev     ASan and UBSan: unit tests, fuzz targets, checks of the source
#   rest    system sim tsan dev: what make test-all adds to make test
#   check   dev and the plain specs, without tests/slow.txt and the tests that no change can affect: make check.
#           LAYER=storage builds and runs only the tests of that layer
#   old     release build: the last release's copies of the tests that have changed; part of make test-deep
#   long    ASan and UBSan: the long tests and specs of sim; part of make test-deep
#
# JOBS is the number of cores to use. Seeds are fixed and runs are limited by counts, not by time, so a commit always
# gets the same result (docs/internals/decisions/0003).
set -uo pipefail
cd -P "$(dirname "$0")/.." || exit 2
jobs=${JOBS:-$(nproc)} layer=${LAYER:-} list='' lanes=()
unset LAYER MAKEFLAGS MAKEOVERRIDES # they are no inputs of tests
[ "${1:-}" != --list ] || { list=yes && shift; }
for name in "${@:-smoke}"; do
    case $name in
    smoke | tsan | sim | dev | check | old | long) lanes+=("$name") ;;
    system) lanes+=(alone system) ;;
    rest) lanes+=(alone system sim tsan dev) ;;
    *) echo "test: unknown lane \"$name\" (smoke, system, tsan, sim, dev, rest, check, old, long)" >&2 && exit 2 ;;
    esac
done

passed=0 failed=0 skipped=0
times=() skips=() failures=() # lines of the summary

fail() {
    failed=$((failed + 1))
    failures+=("FAILED: $1")
    echo "FAILED: $1"
}

# ---- Selecting ------------------------------------------------------------------------------------------------

# names PRESET CTEST_OPTION...
names() { ctest --test-dir "build/$1" -N "${@:2}" | sed -n 's/^ *Test *#[0-9]*: //p'; }

# only LIST, without LIST: filter names by a file of regular expressions.
patterns() { sed '/^#/d; /^$/d' "$1"; }
only() { grep -xEf <(patterns "$1") "${@:2}"; }
without() { only "$1" -v; }

# tests_of LANE. `alone` is the part of the lane `system` that must have the machine to itself.
tests_of() {
    case $1 in
    smoke) names release | only tests/smoke.txt ;;
    alone) names release -L alone ;;
    system) names release -L 'node|system' -LE 'alone|old' | without tests/smoke.txt ;;
    sim) names release -L sim | without tests/smoke.txt ;;
    tsan) names tsan -L threads ;;
    dev) names dev -L 'unit|spec|tidy' -E '^spec.busted$' ;; # it uses no build, and the lane `smoke` has it
    old) names release -L old ;;
    long) names dev -L long ;;
    check)
        if [ -n "$layer" ]; then names dev -L 'unit|spec' -R "^${layer}[.]"; else names dev -L 'unit|spec|tidy'; fi |
            without tests/slow.txt
        ;;
    esac
}

# CMake leaves out the tests whose tool is missing. Then make test would pass without a whole layer.
check_smoke_list() { # TEST...
    local pattern
    while read -r pattern; do
        grep -qxE "$pattern" <(printf '%s\n' "$@") ||
            fail "no test matches \"$pattern\" of tests/smoke.txt: is a package of scripts/deps.sh smoke missing?"
    done < <(patterns tests/smoke.txt)
}

# programs_of PRESET TEST...: prints the programs and libraries that the commands of these tests name, as targets.
programs_of() {
    grep -rhF --include=CTestTestfile.cmake "$(printf 'add_test("%s"\n' "${@:2}")" "build/$1" |
        grep -oP "/build/$1/\K(bin|lib)/[^\"]+" | sort -u
}

# ---- Building -------------------------------------------------------------------------------------------------

declare -A configured=()
configure() { # PRESET
    [ -z "${configured[$1]:-}" ] || return 0
    mkdir -p "build/$1"
    cmake --preset "$1" >"build/$1/build.log" && configured[$1]=yes
}

# build PRESET TARGET...: prints a line for each tenth of the work, and the compiler's messages if it fails.
build() {
    local log=build/$1/build.log line tenths=0
    [ $# -gt 1 ] || return 0
    NINJA_STATUS='[%f/%t] ' cmake --build "build/$1" -j"$jobs" -t "${@:2}" 2>&1 | tee "$log" |
        while read -r line; do
            [[ $line =~ ^\[([0-9]+)/([0-9]{3,})\] ]] || continue
            ((10 * BASH_REMATCH[1] / BASH_REMATCH[2] > tenths)) || continue
            tenths=$((10 * BASH_REMATCH[1] / BASH_REMATCH[2]))
            echo "building $1: ${BASH_REMATCH[1]} of ${BASH_REMATCH[2]}"
        done && return
    grep -vE '^(\[[0-9]+/[0-9]+\]|--) ' "$log" | tail -40
    return 1
}

# Tests often wait, most of all those with real processes. Meanwhile the builds and linters of later lanes run at the lowest
# priority, in a session of their own (see tests/isolated.sh). They have no time limit there. Each lane then finishes
# what is left, and counts any error. Simulations have their own time, so after those the lane `sim` runs beside `system`.
ahead='' simulations=()
work_ahead() { # PRESET...
    local preset
    { echo 19 >/proc/self/autogroup; } 2>/dev/null
    for preset; do
        [ -e "build/$preset/build.ninja" ] || cmake --preset "$preset" >/dev/null
        case $preset in
        tsan) build tsan thread_tests ;;
        dev) build dev all && scripts/lint.sh && tools/check_new_files.sh shellcheck ;; # they record what has passed
        esac 2>&1 | sed -u 's/^/meanwhile: /'
    done
}
start_working_ahead() { # PRESET: that of the running tests, which is left alone
    local presets=() work
    [[ $1 = tsan || ! ${lanes[*]} =~ tsan ]] || presets+=(tsan)
    [[ $1 = dev || ! ${lanes[*]} =~ dev ]] || presets+=(dev)
    work="jobs=$jobs; $(declare -f build work_ahead names run_ctest); work_ahead ${presets[*]}"
    if [ ${#simulations[@]} -gt 0 ]; then
        : >build/release/sim.out
        work+="; run_ctest sim release $jobs ${simulations[*]@Q} >>build/release/sim.out"
    elif [ ${#presets[@]} -eq 0 ]; then
        return 0
    fi
    setsid chrt --idle 0 bash -o pipefail -c "$work" &
    ahead=$!
}
stop_working_ahead() {
    [ -n "$ahead" ] || return 0
    kill -TERM -- -"$ahead" 2>/dev/null
    wait "$ahead" 2>/dev/null
    while pgrep -g "$ahead" -r R,S,D >/dev/null; do sleep 0.1; done # ninja first ends its compilers
    ahead=''
}
trap stop_working_ahead EXIT
trap 'exit 130' INT TERM HUP

# ---- Running --------------------------------------------------------------------------------------------------

# total FILE ATTRIBUTE: prints a total from ctest's JUnit report. ATTRIBUTE is tests, failures or skipped.
total() { sed -n "/<testcase/q; s/.*\b$2=\"\([0-9]*\)\".*/\1/p" "$1"; }

# run_ctest LANE PRESET JOBS TEST...: leaves LANE.xml and LANE.log in the build. ctest keeps its files in a folder of the lane.
run_ctest() {
    local dir=$PWD/build/$2 numbers status=0
    numbers=$(names "$2" | grep -nxF "$(printf '%s\n' "${@:4}")" | cut -d : -f 1 | paste -sd ,)
    rm -f "$dir/$1.xml"
    mkdir -p "$dir/lanes/$1" && echo "subdirs(\"$dir\")" >"$dir/lanes/$1/CTestTestfile.cmake"
    ctest --test-dir "$dir/lanes/$1" --no-tests=error --output-on-failure --output-junit "$dir/$1.xml" -j"$3" -I "0,0,0,$numbers" |
        grep --line-buffered -v '^ *Start *[0-9]*: ' || status=1
    cp "$dir/lanes/$1/Testing/Temporary/LastTest.log" "$dir/$1.log"
    return $status
}

# add_results LANE PRESET STATUS: adds what run_ctest has left to the summary.
add_results() {
    local report=build/$2/$1.xml log=build/$2/$1.log status=$3 fails=0 not_run
    if [ -f "$report" ]; then
        fails=$(total "$report" failures) not_run=$(total "$report" skipped)
        passed=$((passed + $(total "$report" tests) - fails - not_run)) skipped=$((skipped + not_run))
        mapfile -t -O ${#skips[@]} skips < <(awk '/^[0-9]+\/[0-9]+ Test: / { test = $3 }
            sub(/^([a-z-]+: )?(SKIP|skip)( in part)?: /, "") { print "skipped in " test ": " $0 }' "$log" | sort -u)
        mapfile -t -O ${#failures[@]} failures < <(
            sed -n "s|.*<testcase name=\"\([^\"]*\)\".*status=\"fail\".*|FAILED: \1 (build/$2/$1.log)|p" "$report")
    fi
    [[ $status = 0 || $fails != 0 ]] || fail "ctest could not run all tests of lane $1"
    failed=$((failed + fails))
}

run_tests() { # LANE PRESET JOBS TEST...
    run_ctest "$@"
    add_results "$1" "$2" $?
}

# Waits for the lane `sim` that runs beside `system`.
await_simulations() {
    local began=$SECONDS cpu_before=$cpu
    printf '\n== lane sim, after %d s\n' $SECONDS
    tail -n +1 -f -s 0.1 --pid="$ahead" build/release/sim.out
    wait "$ahead"
    add_results sim release $?
    read_cpu
    ahead='' simulations=() times+=("$(printf '%-6s %6d %6d %6d' sim 0 $((SECONDS - began)) $((cpu - cpu_before)))")
}

# checksum PATHSPEC...: of these files of the tree, the installed packages and the environment.
checksum() {
    {
        # node.access_test and spec.busted read the two named files as text
        git ls-files -z --cached --others --exclude-standard -- "$@" |
            xargs -0 cksum /var/lib/dpkg/status runtime/net/method.h lua/README.md
        env -u _ -u OLDPWD -u SHLVL | sort
    } 2>&1 | cksum
}

# test_inputs TEST...: prints "TEST CHECKSUM" for these tests of the dev build. Prose affects only its own checks.
# A .c file or an internal header affects a unit test only through its program.
test_inputs() {
    local all code data name program
    all=$(checksum) code=$(checksum ':!*.md') data=$(checksum ':!*.md' ':!*.c' ':!runtime/*.h' ':!sim/*.h')
    for name; do
        program=build/dev/bin/${name/./_}
        case $name in
        tidy.manual | tidy.node_order | tidy.tree) echo "$name $all" ;;
        spec.busted | tidy.eslint | tidy.runners | tidy.types) echo "$name $data" ;;
        *) if [ -f "$program" ]; then echo "$name $data $(cksum <"$program")"; else echo "$name $code"; fi ;;
        esac
    done
}

# run_affected_tests JOBS TEST...: leaves out those that have passed with the same inputs.
unaffected=0
run_affected_tests() {
    local record=build/dev/check.passed inputs affected
    # Without git the files are not known, and a random seed is a new input.
    if [[ ! -e .git || ${FUZZ_SEED:-} = random ]]; then
        run_tests check dev "$@"
        return
    fi
    touch $record
    inputs=$(test_inputs "${@:2}")
    mapfile -t affected < <(grep -vxFf $record <<<"$inputs" | cut -d ' ' -f 1)
    unaffected=$(($# - 1 - ${#affected[@]}))
    [ $unaffected -eq 0 ] || skips+=("not repeated: $unaffected tests that have passed with the same inputs ($record)")
    [ ${#affected[@]} -gt 0 ] || return 0
    run_tests check dev "$1" "${affected[@]}"
    sed -i "$(printf '/^%s /d\n' "${affected[@]}")" $record
    sed -n 's/.*<testcase name="\([^"]*\)".*status="run".*/^\1 /p' build/dev/check.xml | grep -f - <(echo "$inputs") >>$record
}

# Sets `cpu` to the CPU seconds of all child processes that have ended.
read_cpu() {
    local stat
    read -ra stat </proc/$$/stat
    cpu=$(((stat[15] + stat[16]) / 100))
}

# lane NAME PRESET JOBS [TARGET]: runs so many tests at a time, after building their programs and the target.
lane() {
    local began=$SECONDS built cpu_before tests programs beside=()
    read_cpu
    cpu_before=$cpu
    [ -n "$list" ] || printf '\n== lane %s, after %d s\n' "$1" $SECONDS
    configure "$2" || { fail "CMake could not configure lane $1" && return; }
    mapfile -t tests < <(tests_of "$1")
    if [ ${#tests[@]} -eq 0 ]; then
        fail "lane $1 has no tests${layer:+ of \"$layer\". The layers: $(names "$2" -L 'unit|spec' | cut -d . -f 1 | sort -u | xargs)}"
        return
    fi
    [ "$1" != smoke ] || check_smoke_list "${tests[@]}"
    [ -z "$list" ] || { printf '%s\n' "${tests[@]/#/$1 $2 }" && return; }
    [[ $1 != system || ${lanes[0]:-} != sim ]] || mapfile -t beside < <(tests_of sim)
    mapfile -t programs < <(programs_of "$2" "${tests[@]}" "${beside[@]}")
    build "$2" "${@:4}" "${programs[@]}" || { fail "the build of lane $1 (build/$2/build.log)" && return; }
    built=$SECONDS simulations=("${beside[@]}")
    [ "$1" = alone ] || start_working_ahead "$2"
    if [ "$1" = check ]; then run_affected_tests "$3" "${tests[@]}"; else run_tests "$1" "$2" "$3" "${tests[@]}"; fi
    [ ${#simulations[@]} -gt 0 ] || stop_working_ahead
    read_cpu
    times+=("$(printf '%-6s %6d %6d %6d' "$1" $((built - began)) $((SECONDS - built)) $((cpu - cpu_before)))")
}

# ASan records a stack at each malloc and free. Short ones find the same errors; ctest by itself shows the whole stacks.
# With fewer than two frames it would report no leaks.
short_stacks=malloc_context_size=3:${ASAN_OPTIONS:-}

for name in "${lanes[@]}"; do
    lanes=("${lanes[@]:1}") # the later ones
    case $name in
    smoke) lane smoke release "$jobs" product ;;
    alone) lane alone release 1 node_tests ;;
    system) lane system release "$jobs" node_tests ;;
    tsan) lane tsan tsan 1 thread_tests ;;
    sim) if [ ${#simulations[@]} -gt 0 ]; then await_simulations; else lane sim release $((jobs + 1)) node_tests; fi ;;
    dev) ASAN_OPTIONS=$short_stacks lane dev dev $((jobs + 1)) all ;;
    check) if [ -n "$layer" ]; then lane check dev $((jobs + 1)); else lane check dev $((jobs + 1)) all; fi ;;
    old) lane old release 1 node_tests ;;
    long) lane long dev "$jobs" all ;;
    esac
done
[ -z "$list" ] || exit $((failed > 0))

printf '\nlane    build  tests    CPU (seconds)\n'
printf '%s\n' "${times[@]}" '' "${skips[@]}" "${failures[@]}"
echo "flotilla: $passed passed, $failed failed, $skipped skipped in $SECONDS s"
[ $failed -eq 0 ] && [ $((passed + unaffected)) -gt 0 ]
