#!/usr/bin/env bash
# Runs scripts with the program RAFT_SCRIPT. Each script is run without its expected output, and the printed text must
# be equal to the original file.
#
#   run.sh RAFT_SCRIPT SOURCE_DIR          etcd's scripts, in $FLOTILLA_SHARED/raft-scripts. If FLOTILLA_SHARED is not
#                                          set, in SOURCE_DIR/../shared/raft-scripts
#   run.sh RAFT_SCRIPT SOURCE_DIR PLACE    the scripts in the folder PLACE
#
# If the scripts are missing, exits with 77 (the test is skipped), or with 1 if FLOTILLA_STRICT=1.
set -uo pipefail
program=$1 source=$2
place=${3:-}
set -- "${place:-${FLOTILLA_SHARED:-$source/../shared}/raft-scripts}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
passed=0 failed=0
for place in "$@"; do
    if [ ! -e "$place" ]; then
        if [ "${FLOTILLA_STRICT:-}" = 1 ]; then
            echo "raft scripts: $place is missing, and FLOTILLA_STRICT=1"
            exit 1
        fi
        echo "SKIP: no raft scripts at $place (set FLOTILLA_SHARED)"
        exit 77
    fi
    while IFS= read -r file; do
        # Expected output begins after ---- and ends at the first blank line.
        awk '!inside { print } /^----$/ { inside = 1 } inside && /^$/ { inside = 0; print }' "$file" >"$work/in.txt"
        "$program" --jitter 0 "$work/in.txt" >"$work/out.txt" 2>"$work/err.txt"
        if cmp -s "$file" "$work/out.txt"; then
            passed=$((passed + 1))
        else
            failed=$((failed + 1))
            echo "FAIL $file"
            head -5 "$work/err.txt"
            diff "$file" "$work/out.txt" | head -20
        fi
    done < <(find "$place" -name '*.txt' | sort)
done
echo "$passed passed, $failed failed"
[ $failed -eq 0 ] && [ $passed -gt 0 ]
