#!/usr/bin/env bash
# Measures how many mechanical mistakes the simulators find (docs/internals/mutations.md).
#
#   scripts/random-mutations.sh draw SEED COUNT [PATH...]    draws and prints mutations; default: transactions and rules
#   scripts/random-mutations.sh run NUMBER...                runs seeds on each of these, until one fails
#
# SECONDS_MAX (60) is the CPU time for each mutation, SEED (1) the first seed. Exit code 1: a mutation has survived.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/sim-lib.sh
. scripts/sim-lib.sh
drawn=build/random-mutations status=0

if [[ ${1:-} == draw && $# -ge 3 ]]; then
    paths=("${@:4}")
    [ ${#paths[@]} -gt 0 ] || paths=("${default_paths[@]}")
    mapfile -t sources < <(sources_in "${paths[@]}")
    rm -rf $drawn && mkdir -p $drawn
    exec luajit tools/draw_mutations.lua "$2" "$3" $drawn "${sources[@]}"
fi
[[ ${1:-} == run && $# -ge 2 ]] || { sed -n '2,7s/^# \?//p' "$0" >&2 && exit 2; }

# A seed counts only if it passes without the mutation.
# shellcheck disable=SC2317 # simulate_for calls it
is_found() {
    if fails "$work/unchanged" "$work/unchanged.log" "$@"; then
        echo "flotilla sim $* fails without a mutation: $(reason "$work/unchanged.log")" >&2
        return 1
    fi
    result="found after $((used_ticks / 100)) s ($*): $(reason "$work/log")"
}

build_release flotilla
for number in "${@:2}"; do
    mutation=$drawn/$number.txt work=$drawn/$number
    source=$(sed -n 's/^file: //p' "$mutation")
    mkdir -p "$work/${source%/*}"
    cp build/release/bin/flotilla "$work/unchanged"
    luajit tools/mutate.lua "$mutation" . "$work"
    if ! compile_like "$source" "$work/$source" "$work/mutant.o" 2>"$work/log"; then
        result="does not compile: $(grep -m1 error "$work/log")"
    else
        link_like flotilla "$work/flotilla" "$PWD/$work/mutant.o"
        simulate_for "${SECONDS_MAX:-60}" "$work/flotilla" "$work/log" is_found ||
            { result="**survives** $((runs - 1)) runs" status=1; }
    fi
    echo "| $number | $(sed -n '1s/^# //p' "$mutation") | $result |"
    rm -r "$work"
done
exit $status
