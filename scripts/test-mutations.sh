#!/usr/bin/env bash
# Tests the tests of the Raft core. Compiles the core with each mutation in runtime/raft/mutations (a source change that
# adds a known bug), runs the fast tests, and prints which of them detect the bug. Exits with 1 if they miss a bug that
# is well known (the first line of its mutation says "(public)"), or more than 10 % of the others. Also exits with 1 if a
# mutation does not apply or compile.
#
#   scripts/test-mutations.sh [NAME]...      default: all
#
# SIM_SECONDS: time limit of the simulator for each mutation (default 20).
set -uo pipefail
cd "$(dirname "$0")/.."
build=build/release
seconds=${SIM_SECONDS:-20}
work=build/mutations
shared=${FLOTILLA_SHARED:-../shared} # has the scripts of etcd's Raft library; without this folder no scripts run
cmake --preset release >/dev/null && cmake --build --preset release --target raft_script raft_sim layer_test >/dev/null || exit 1
mkdir -p $work/common/tests
faces=(-I$build/faces/base -I$build/faces/raft -I$build/faces/sim_group)
flags=(-std=gnu11 -O1 -w -D_GNU_SOURCE)
base=$build/runtime/base/liblayer_base.a
harness=$build/runtime/base/liblayer_test.a
libs=(-lxxhash -ljansson -lsodium)

names=("$@")
[ ${#names[@]} -gt 0 ] || mapfile -t names < <(cd runtime/raft/mutations && ls ./*.txt | sed 's,^\./,,; s/\.txt$//')

# The tests are compiled once: a mutation changes only the core.
for file in runtime/raft/*_test.c; do
    gcc "${flags[@]}" "${faces[@]}" -Iruntime/raft -c "$file" -o "$work/common/tests/$(basename "$file" .c).o" || exit 1
done
for file in runtime/raft/script/*.c sim/group/*.c; do
    case $file in *_test.c) continue ;; esac
    out=$work/common/$(echo "$file" | tr / _).o
    gcc "${flags[@]}" "${faces[@]}" -Iruntime/raft -c "$file" -o "$out" || exit 1
done

# try NAME: runs the unit tests, the Raft scripts and the simulator against this mutation, and prints a table row.
try() {
    # `cases` and `scripts`: numbers of failed unit tests and Raft scripts. `sim`: why the simulator failed. "-": none.
    local name=$1 dir=$work/$1 code why cases=- scripts=- sim=- detected=no
    rm -rf "$dir"
    luajit tools/mutate.lua "runtime/raft/mutations/$name.txt" runtime/raft "$dir" || return 2
    why=$(sed -n '1s/^# //p' "runtime/raft/mutations/$name.txt")
    local core=()
    for file in "$dir"/*.c; do
        case $file in *_test.c) continue ;; esac
        gcc "${flags[@]}" "${faces[@]}" -I"$dir" -c "$file" -o "${file%.c}.o" || return 2
        core+=("${file%.c}.o")
    done
    gcc -o "$dir/raft_script" $work/common/runtime_raft_script_*.o "${core[@]}" $base "${libs[@]}" || return 2
    gcc -o "$dir/raft_sim" $work/common/sim_group_*.o "${core[@]}" $base "${libs[@]}" || return 2
    # Counts the failed cases of the unit tests. A crash or a timeout counts as one case.
    local failed=0 n
    for test in $work/common/tests/*.o; do
        gcc -o "$dir/cases" "$test" "${core[@]}" "$harness" $base -lcmocka "${libs[@]}" || return 2
        timeout 20 "$dir/cases" >"$dir/cases.log" 2>&1 && continue
        n=$(sort -u "$dir/cases.log" | grep -c '^\[  FAILED  \] [a-z]')
        failed=$((failed + (n > 0 ? n : 1)))
    done
    [ $failed -eq 0 ] || cases=$failed
    if [ -d "$shared/raft-scripts" ]; then
        scripts=$(find "$shared/raft-scripts" runtime/raft/golden -name '*.txt' 2>/dev/null |
            while read -r file; do timeout 10 "$dir/raft_script" --jitter 0 --check "$file" >/dev/null 2>&1 || echo x; done | wc -l)
    fi
    timeout "$seconds" "$dir/raft_sim" --seed 1 --seeds 100000 --events 20000 --first >"$dir/sim.log" 2>&1
    code=$?
    if [ $code -eq 1 ] || [ $code -ge 128 ]; then # failed or crashed
        # takes a short reason for the table from the log
        sim=$(grep -m1 -oE '\(([ID][0-9]+[^)]*)\)|Assertion|broke|does not open' "$dir/sim.log" | tr -d '()' | head -1)
        sim=${sim:-crash}
    fi
    if [ "$scripts" != - ] && [ "$scripts" -gt 0 ]; then detected=yes; fi
    if [ "$sim" != - ] || [ "$cases" != - ]; then detected=yes; fi
    [ "$scripts" != 0 ] || scripts=-
    printf '| %s | %s | %s | %s | %s | %s |\n' "$name" "$why" "$cases" "$scripts" "$sim" "$detected"
    rm -rf "$dir"
}

printf '| mutation | what it breaks | cases | scripts | simulator | detected |\n|---|---|---|---|---|---|\n'
rows=$work/rows.md
: >$rows
broken=()
for name in "${names[@]}"; do try "$name" | tee -a $rows || broken+=("$name"); done
public=$(grep -c '(public).*| no |$' $rows)
all=$(grep -vc '(public)' $rows)
detected=$(grep -v '(public)' $rows | grep -c '| yes |$')
echo
echo "mutations: $(grep -c '| yes |$' $rows) of $(wc -l <$rows) detected; public ones not detected: $public; others: $detected of $all detected"
if [ ${#broken[@]} -gt 0 ]; then
    echo "these mutations do not apply or compile, so update them: ${broken[*]}" >&2
    exit 1
fi
[ "$public" -eq 0 ] && [ $((detected * 10)) -ge $((all * 9)) ]
