#!/usr/bin/env bash
# Tests whether storms (flotilla sim --storm) detect known bugs. Compiles each mutation (a source change that adds such
# a bug) and runs seeds until one fails or SECONDS_MAX have passed. Prints a table row for each mutation. Exits with 1
# if storms find fewer than nine of ten.
#
#   SECONDS_MAX=600 scripts/storm-mutations.sh [LAYER/NAME]...      default: the mutations in sim/storm/mutations.txt
set -euo pipefail
cd "$(dirname "$0")/.."
build=build/release
work=build/mutations/storm
limit=${SECONDS_MAX:-600}
jobs=${JOBS:-$(nproc)}
names=("$@")
[ ${#names[@]} -gt 0 ] || mapfile -t names < <(grep -v '^#' sim/storm/mutations.txt)
cmake --preset release >/dev/null
cmake --build --preset release -j"$jobs" --target layer_sim_storm >/dev/null

mkdir -p $work
cat >$work/main.c <<'END'
#include <stdlib.h>
#include "sim_storm/storm.h"
int main(int argc, char **argv)
{
    struct storm_plan plan = { .seed = strtoull(argv[1], NULL, 10), .count = 10, .jobs = (unsigned)atoi(argv[2]) };
    return storm_seeds(&plan, stdout);
}
END
mapfile -t archives < <(find $build/runtime $build/sim $build/proto -name 'liblayer_*.a')
mapfile -t faces < <(find $build/faces -mindepth 1 -maxdepth 1 -printf '-I%p\n')
flags=(-std=gnu11 -O2 -g -w -D_GNU_SOURCE "${faces[@]}")

# link PROGRAM OBJECT...: links PROGRAM with the changed objects instead of the original ones in the archives.
link() {
    gcc "${flags[@]}" -o "$1" $work/main.c "${@:2}" -Wl,--start-group "${archives[@]}" -Wl,--end-group \
        -lprotobuf-c -lrocksdb -lstdc++ -lsodium -lxxhash -lpthread -lm
}

# find_failure PROGRAM: runs seeds, ten at a time. Prints the first failure and returns 0, or returns 1 if no seed fails
# in time. Ignores void runs (exit code 3: too little happened to prove anything), and batches of seeds that also fail
# without the mutation.
find_failure() {
    local seed status void=3 ends=$((SECONDS + limit))
    for ((seed = 1; SECONDS < ends; seed += 10)); do
        status=0
        "$1" $seed "$jobs" >"$1.log" 2>&1 || status=$?
        [ $status -ne 0 ] && [ $status -ne $void ] || continue
        status=0
        $work/unchanged $seed "$jobs" >$work/unchanged.log 2>&1 || status=$?
        if [ $status -ne 0 ] && [ $status -ne $void ]; then
            echo "without a mutation: $(grep -m1 -E 'Assertion|FAILED' $work/unchanged.log)" >&2
            continue
        fi
        grep -m1 -E 'Assertion|FAILED' "$1.log" | cut -c1-160
        return 0
    done
    return 1
}

link $work/unchanged
printf '| mutation | what it breaks | failure |\n|---|---|---|\n'
found=0
for name in "${names[@]}"; do
    source=runtime/${name%%/*}
    mutation=$source/mutations/${name#*/}.txt
    dir=$work/${name#*/}
    luajit tools/mutate.lua "$mutation" "$source" "$dir"
    objects=()
    for changed in $(sed -n 's/^file: \(.*\)\.c$/\1/p' "$mutation"); do
        gcc "${flags[@]}" -I"$source" -c "$dir/$changed.c" -o "$dir/$changed.o"
        objects+=("$dir/$changed.o")
    done
    link "$dir/storm" "${objects[@]}"
    if failure=$(find_failure "$dir/storm"); then found=$((found + 1)); else failure='**nothing**'; fi
    printf '| %s | %s | %s |\n' "$name" "$(sed -n '1s/^# //p' "$mutation")" "$failure"
    rm -rf "$dir"
done
printf '\nstorms find %d of %d\n' $found ${#names[@]}
[ $((found * 10)) -ge $((${#names[@]} * 9)) ]
