#!/usr/bin/env bash
# Runs three sets of simulations:
#   - the regression runs in sim/seeds.txt, each of which has failed in the past; those of minutes only with LONG=1
#   - COUNT seeds, beginning with FIRST, and two short ones that are dense with transactions
#   - storms (flotilla sim --storm) with seeds 18 to 33. None of these is void (too little happens to prove anything).
#
#   tests/sim/sim-seeds.sh [FIRST] [COUNT]      default: seeds 1 to 4
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
flotilla=${FLOTILLA:-build/release/bin/flotilla}
first=${1:-1}
count=${2:-4}
failed=0
while IFS= read -r line; do
    options=${line%%#*}
    [ -n "${options// /}" ] || continue
    [[ -n ${LONG:-} || $options =~ --(storm|short|seconds) ]] || continue
    [[ $options = *--storm* ]] || options+=' --no-shrink'
    # shellcheck disable=SC2086 # options are words
    "$flotilla" sim $options || {
        echo "repeat: flotilla sim $options"
        failed=1
    }
done <sim/seeds.txt
"$flotilla" sim --seed "$first" --seeds "$count" --minutes 2 --jobs "${JOBS:-2}" || failed=1
"$flotilla" sim --seed 9 --seeds 2 --seconds 20 --jobs "${JOBS:-2}" || failed=1
"$flotilla" sim --storm --seed 18 --seeds 16 --jobs "${JOBS:-2}" || failed=1
exit $failed
