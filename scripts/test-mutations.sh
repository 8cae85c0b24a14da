#!/usr/bin/env bash
# Tests the tests: puts each known bug (mutation) into a copy of the source tree, and runs what must detect it. Prints a
# row for each try. docs/internals/mutations.md says which detector gets which mutation, and when this script fails.
#
#   scripts/test-mutations.sh [--list] [--by unit|trap|raft|storm|cluster] [WORD]...
#
# WORD selects the mutations whose paths contain it, such as runtime/mvcc or d10_; default: all. --list only prints them.
# SECONDS_MAX is the time of a simulator for each mutation (600; raft: 20), SEED (1) its first seed, JOBS its cores.
# shellcheck disable=SC2317 # the detectors are called as by_$by
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
copy=$PWD/build/mutations/tree log=$PWD/build/mutations/log unchanged=$PWD/build/mutations/flotilla
jobs=${JOBS:-$(nproc)} only='' list=''
export FLOTILLA_SHARED=${FLOTILLA_SHARED:-$PWD/../shared}
while [[ ${1:-} == -* ]]; do
    case "$1 ${2:-}" in
    '--list '*) list=yes && shift ;;
    '--by unit' | '--by trap' | '--by raft' | '--by storm' | '--by cluster') only=$2 && shift 2 ;;
    *) sed -n '2,8s/^# \?//p' "$0" >&2 && exit 2 ;;
    esac
done

# ---- Who must detect what -------------------------------------------------------------------------------------

# tries_of MUTATION: prints a line "DETECTOR ARGUMENT..." for each detector of this mutation, at least one.
tries_of() {
    local name=${1#runtime/} simulator row
    name=${name/mutations\//} name=${name%.txt}
    {
        [[ $name != raft/* ]] || echo raft
        for simulator in storm cluster; do
            sed 's/#.*//' sim/$simulator/mutations.txt | awk -v name="$name" -v by=$simulator '$1 == name { $1 = by; print }'
        done
        # In a row of the table of traps, a link to a test is [`NAME`](../../FILE).
        grep -F "(../../$1)" docs/internals/traps.md | while IFS= read -r row; do
            echo "trap $(grep -oE '\[.[a-z0-9_]+.\]\([^)]*_test\.c\)' <<<"$row" | sed -E 's/\[.(.*).\]\(\.\.\/\.\.\/(.*)\)/\2 \1/' | xargs)"
        done || true
    } | grep . || echo unit
}

# ---- Detectors ------------------------------------------------------------------------------------------------
# Each prints what has detected the mutation and returns 0, or returns 1 if nothing has, or 2 if the build fails.

build() { (cd "$copy" && cmake --build --preset "$1" -j"$jobs" --target "${@:2}") >"$log" 2>&1; }

# program_of TEST_FILE: prints the name of the program that cmake/layers.cmake makes of this file.
program_of() { sed -n "s|.*/CMakeFiles/\([^/]*\)\.dir/.* -c .*/$1\",\$|\1|p" "$copy/build/dev/compile_commands.json"; }

# unit_tests PRESET [TEST_FILE NAME]...: runs the tests whose names contain NAME, until one fails.
unit_tests() {
    local preset=$1 program
    shift
    while [ $# -gt 0 ]; do
        program=$(program_of "$1")
        build "$preset" "$program" || return 2
        # In a shell of its own, so that the shell's message about a crash goes to the log.
        if ! timeout 240 sh -c '"$@" || exit 1' sh "$copy/build/$preset/bin/$program" "$2" >"$log" 2>&1; then
            # After a crash, the last test that was started is the one that has failed.
            echo "$program: $({ grep -m1 '^\[  FAILED  \] [a-z]' "$log" || grep '^\[ RUN' "$log"; } | awk 'END { print $NF }')"
            return 0
        fi
        shift 2
    done
    return 1
}

# The unit tests of the layer. The test of the changed file is the most likely to fail, so it runs first.
layer_tests() {
    local file tests=()
    for file in $({ git ls-files "$layer/${changed[0]%.c}_test.c" && git ls-files "$layer/*_test.c"; } | awk '!seen[$0]++'); do
        tests+=("$file" '')
    done
    unit_tests "$1" "${tests[@]}"
}

by_unit() { layer_tests dev; }
by_trap() { unit_tests dev "$@"; }

by_raft() {
    local bin=$copy/build/release/bin file
    build release raft_script raft_sim || return 2
    for file in $(find runtime/raft/golden "$FLOTILLA_SHARED/raft-scripts" -name '*.txt' 2>/dev/null | sort); do
        timeout 10 "$bin/raft_script" --jitter 0 --check "$file" >"$log" 2>&1 || { echo "script ${file##*/}" && return 0; }
    done
    layer_tests release
    case $? in 0) return 0 ;; 2) return 2 ;; esac
    timeout "${SECONDS_MAX:-20}" "$bin/raft_sim" --seed "${SEED:-1}" --seeds 100000 --events 20000 --first >"$log" 2>&1
    (($? % 124 != 0)) || return 1 # 124: the time is over
    echo "raft_sim: $(grep -m1 -oE '\([ID][0-9]+[^)]*\)|Assertion|broke|does not open' "$log" || echo crash)"
}

# fails PROGRAM LOG OPTION...: succeeds if the run fails. A void run (exit code 3) has not failed.
fails() {
    "$1" sim "${@:3}" >"$2" 2>&1
    [[ $? != [03] ]]
}

reason() { { grep -m1 -E 'Assertion|FAILED.' "$1" || tail -1 "$1"; } | cut -c1-160; }

# search FIRST_SEED OPTION...: one of the parallel jobs. Runs its seeds until the time is over or a job has found a
# failure. Ignores seeds that also fail without the mutation.
search() {
    local seed began=$SECONDS
    for ((seed = $1; SECONDS - began < ${SECONDS_MAX:-600}; seed += jobs)); do
        [ ! -e "$log.found" ] || break
        fails "$copy/build/release/bin/flotilla" "$log.$1" --seed "$seed" "${@:2}" || continue
        if fails "$unchanged" "$log.$1.unchanged" --seed "$seed" "${@:2}"; then
            echo "seed $seed fails without a mutation: $(reason "$log.$1.unchanged")" >&2
        else
            echo "seed $seed after $((SECONDS - began)) s: $(reason "$log.$1")" >>"$log.found"
        fi
    done
}

simulate() {
    local job
    build release flotilla || return 2
    rm -f "$log.found"
    for ((job = 0; job < jobs; job++)); do search $((${SEED:-1} + job)) "$@" & done
    wait
    head -1 "$log.found" 2>/dev/null
}

by_storm() { simulate --storm "$@"; }
by_cluster() { simulate --no-shrink "$@"; }

# check_detector DETECTOR ARGUMENT...: exits if it fails without a mutation, because it would then detect every one.
# search() does the same for each seed of a simulator.
declare -A checked=()
check_detector() {
    local key="$layer $*" result
    [[ ! $1 =~ storm|cluster && -z ${checked[$key]:-} ]] || return 0
    result=$("by_$1" "${@:2}")
    [ $? -eq 1 ] || { echo "mutations: ${result:-the build} fails without a mutation; see $log" >&2 && exit 1; }
    checked[$key]=yes
}

# ---- The run --------------------------------------------------------------------------------------------------

tries=()
for mutation in $(git ls-files --cached --others --exclude-standard '*/mutations/*.txt' | grep -F "$(printf '%s\n' "$@")"); do
    while read -r try; do
        [[ $try != "$only"* ]] || tries+=("$mutation $try")
    done < <(tries_of "$mutation")
done
[ ${#tries[@]} -gt 0 ] || { echo "no mutation matches; --list shows all" >&2 && exit 2; }
[ -z "$list" ] || { printf '%s\n' "${tries[@]}" && exit; }

echo "updating the copy of the source tree in build/mutations; its first build takes minutes"
while IFS= read -r -d '' file; do
    [ ! -f "$file" ] || cmp -s "$file" "$copy/$file" || install -D "$file" "$copy/$file"
done < <(git ls-files -z --cached --others --exclude-standard)
for preset in dev release; do # -w: a removed line may leave unused names
    (cd "$copy" && cmake --preset $preset -DCMAKE_C_FLAGS=-w >/dev/null) || exit 1
done
if [[ ${tries[*]} =~ \.txt\ (storm|cluster) ]]; then
    build release flotilla || { tail -20 "$log" && exit 1; }
    cp "$copy/build/release/bin/flotilla" "$unchanged"
fi

declare -A tried=() survived=()
failed=0
printf '| mutation | what it breaks | detector | result |\n|---|---|---|---|\n'
for try in "${tries[@]}"; do
    read -ra words <<<"$try"
    mutation=${words[0]} by=${words[1]} layer=${words[0]%/mutations/*}
    why=$(sed -n '1s/^# //p' "$mutation")
    mapfile -t changed < <(sed -n 's/^file: //p' "$mutation")
    check_detector "${words[@]:1}"
    luajit tools/mutate.lua "$mutation" "$layer" "$copy/$layer" || exit 1
    result=$("by_$by" "${words[@]:2}")
    status=$?
    for file in "${changed[@]}"; do cp "$layer/$file" "$copy/$layer/$file"; done
    [[ $by != raft || $why != *'(public)'* ]] || by=raft-public
    tried[$by]=$((${tried[$by]:-0} + 1))
    case $status in
    1) result='**survives**' survived[$by]=$((${survived[$by]:-0} + 1)) ;;
    2) result="**does not compile**: $(grep -m1 'error' "$log")" failed=1 ;;
    esac
    printf '| %s/%s | %s | %s | %s |\n' "${layer#runtime/}" "$(basename "$mutation" .txt)" "$why" "$by" "$result"
done

echo
for by in "${!tried[@]}"; do
    allowed=0
    [[ ! $by =~ ^(raft|storm|cluster)$ ]] || allowed=$((${tried[$by]} / 10)) # a search may miss a bug
    echo "mutations: $by: ${survived[$by]:-0} of ${tried[$by]} survive; $allowed may"
    [ "${survived[$by]:-0}" -le $allowed ] || failed=1
done
exit $failed
