#!/usr/bin/env bash
# Tests whether the simulators detect known bugs. Compiles each mutation (a source change that adds such a bug) into
# the program, and runs seeds until one fails or SECONDS_MAX have passed. Prints a table row for each mutation. Exits
# with 1 if fewer than nine of ten are found.
#
#   scripts/storm-mutations.sh [LAYER/NAME]...              flotilla sim --storm; default: sim/storm/mutations.txt
#   scripts/storm-mutations.sh --cluster [LAYER/NAME]...    flotilla sim; default: sim/cluster/mutations.txt
#
# SECONDS_MAX (600) is the time for each mutation, JOBS the number of parallel runs, and SEED (1) the first seed.
set -euo pipefail
cd "$(dirname "$0")/.."
simulator=storm simulator_options=(--storm)
if [ "${1:-}" = --cluster ]; then
    simulator=cluster simulator_options=(--no-shrink)
    shift
fi
build=build/release
work=$PWD/build/mutations/$simulator
list=sim/$simulator/mutations.txt
limit=${SECONDS_MAX:-600}
jobs=${JOBS:-$(nproc)}
names=("$@")
[ ${#names[@]} -gt 0 ] || mapfile -t names < <(awk '$1 ~ /^[^#]/ { print $1 }' $list)
cmake --preset release >/dev/null
cmake --build --preset release -j"$jobs" --target flotilla >/dev/null
mkdir -p "$work"
cp $build/bin/flotilla "$work/unchanged"

# in_build TARGET ARGUMENT...: runs the build's command for TARGET, without its source file and its outputs, and with
# ARGUMENT... as the first arguments. So a mutation is compiled and linked with the options of the real program.
in_build() {
    local command arguments=("${@:2}")
    read -ra command < <(ninja -C $build -t commands "$1" | tail -1 |
        sed -E 's/^: && //; s/ && :$//; s/^[^ ]*ccache //; s/ -MD / /; s/ -(MT|MF|o|c) [^ ]+//g')
    (cd $build && eval "${command[0]} ${arguments[*]@Q} ${command[*]:1}")
}

# build_mutation LAYER/NAME DIR: makes the program DIR/flotilla. The changed objects come before the archives, so the
# linker does not take the original ones.
build_mutation() {
    local layer=${1%%/*} dir=$2 changed objects=()
    local source=runtime/$layer mutation=runtime/$layer/mutations/${1#*/}.txt
    luajit tools/mutate.lua "$mutation" "$source" "$dir"
    for changed in $(sed -n 's/^file: //p' "$mutation" | sort -u); do
        if [[ $changed != *.c ]]; then
            echo "$1 changes $changed, but this script compiles only changes of .c files" >&2
            return 1
        fi
        in_build "$source/CMakeFiles/layer_$layer.dir/$changed.o" -w -iquote "$dir" \
            -c "$dir/$changed" -o "$dir/$changed.o"
        objects+=("$dir/$changed.o")
    done
    in_build bin/flotilla -o "$dir/flotilla" "${objects[@]}"
}

# fails PROGRAM LOG OPTION...: succeeds if the run fails. A void run (exit code 3: too little happened to prove
# anything) has not failed.
fails() {
    local status=0
    "$1" sim "${simulator_options[@]}" "${@:3}" >"$2" 2>&1 || status=$?
    [ $status -ne 0 ] && [ $status -ne 3 ]
}

reason() { { grep -m1 -E 'Assertion|FAILED.' "$1" || tail -1 "$1"; } | cut -c1-160; }

# search DIR FIRST_SEED OPTION...: one of the parallel jobs. Runs its seeds until the time is over or a job has written
# a failure to DIR/failure. Ignores seeds that also fail without the mutation.
search() {
    local dir=$1 log=$1/$2.log seed began=$SECONDS seconds
    for ((seed = $2; SECONDS - began < limit; seed += jobs)); do
        [ ! -e "$dir/failure" ] || break
        fails "$dir/flotilla" "$log" --seed $seed "${@:3}" || continue
        seconds=$((SECONDS - began))
        if fails "$work/unchanged" "$log.unchanged" --seed $seed "${@:3}"; then
            echo "seed $seed fails without a mutation: $(reason "$log.unchanged")" >&2
        else
            echo "$seconds | $seed | $(reason "$log")" >>"$dir/failure"
        fi
    done
}

printf '| mutation | what it breaks | seconds | seed | failure |\n|---|---|---|---|---|\n'
found=0
for name in "${names[@]}"; do
    dir=$work/$name
    rm -rf "$dir"
    build_mutation "$name" "$dir"
    # A line of the list may have options of flotilla sim after the name.
    read -ra options < <(sed 's/#.*//' $list | awk -v name="$name" '$1 == name { $1 = ""; print }') || true
    for ((job = 0; job < jobs; job++)); do search "$dir" $((${SEED:-1} + job)) "${options[@]}" & done
    wait
    failure="more than $limit | | **nothing**"
    if [ -e "$dir/failure" ]; then
        failure=$(sort -n "$dir/failure" | sed -n 1p)
        found=$((found + 1))
    fi
    printf '| %s | %s | %s |\n' "$name${options[*]:+ ${options[*]}}" \
        "$(sed -n '1s/^# //p' "runtime/${name%%/*}/mutations/${name#*/}.txt")" "$failure"
    rm -rf "$dir"
done
printf '\n%d of %d mutations were found\n' $found ${#names[@]}
[ $((found * 10)) -ge $((${#names[@]} * 9)) ]
