#!/usr/bin/env bash
# Runs the parts of a test at the same time, each isolated like a test of its own. For parts that mostly wait.
#
#   tests/lib/side-by-side.sh TEST PART...     runs "TEST PART" for each part
#
# Exits with 1 if a part has failed, else with 77 if one was skipped.
set -u
trap 'jobs -rp | xargs -r kill; wait; exit 130' INT TERM HUP
declare -A pids
for part in "${@:2}"; do
    "$(dirname "$0")/../isolated.sh" bash "$1" "$part" &
    pids[$part]=$!
done
code=0
for part in "${@:2}"; do
    wait "${pids[$part]}"
    case $? in
    0) ;;
    77) ((code != 0)) || code=77 ;;
    *)
        echo "FAILED  $1 $part"
        code=1
        ;;
    esac
done
exit $code
