#!/usr/bin/env bash
# Runs fresh seeds of the simulators on all cores, and keeps those that fail.
#
#   scripts/soak.sh HOURS       such as 8 or 0.25; JOBS=N uses N cores; FLOTILLA=PROGRAM is run instead of the release build
#
# Runs that have begun when the time is over are finished; Ctrl-C drops them. Each run is recorded when it ends, so the
# next call continues: the summary counts all runs of the same program. The exit code is 1 if one of them has failed,
# if none has passed, or if too much is unchecked (sim/check/unchecked.h).
# The files are in build/soak (SOAK_DIR), in a folder for each program:
#
#   flotilla             a copy, because a seed means another run after a change of the code
#   lua, cli, sim        the same for the Lua that sim/backup runs
#   runs                 a line for each run: verdict, CPU time in hundredths of a second, seed, options
#   unchecked            the lines in which runs count what they could not check
#   marks                a line for each run: how often each mark has fired
#   failed-SEED.log      the command that repeats the run, and its output
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
. scripts/sim-lib.sh

# The share of the CPU time, and the options of `flotilla sim`.
kinds=(
    '4 --storm --short'
    '6 --short --no-shrink'
    '1 --short --nodes 5 --joiners 2 --no-shrink'
    '3 --short --seconds 3 --load redis --no-shrink'
    '1 --short --load tours --no-shrink'
    '1 --short --load apps --no-shrink'
    '1 --short --load greedy --no-shrink'
    '1 --short --load residency --nodes 4 --no-shrink'
    '1 --short --load quotas --no-shrink'
    '1 --short --load switchover --no-shrink'
    '1 --short --load changes --no-shrink'
    '1 --short --load changes --nodes 5 --joiners 1 --no-shrink'
    '4 --storm'
    '2 --minutes 2 --no-shrink'
    '1 --minutes 2 --nodes 5 --joiners 2 --no-shrink'
    '2 --minutes 10 --nodes 5 --no-shrink'
)
# A run of the last kind takes about this CPU time, in hundredths of a second. It waits until its share covers that.
long_run=12000
# sim/backup runs the Lua of the source tree, so it says nothing about another program.
[ -n "${FLOTILLA:-}" ] || kinds=('2 backup' "${kinds[@]}")

jobs=${JOBS:-$(nproc)}
if [[ $# != 1 || ! $1 =~ ^([0-9]+\.?[0-9]*|\.[0-9]+)$ || ! $jobs =~ ^[1-9][0-9]*$ ]]; then
    echo 'usage: [JOBS=N] scripts/soak.sh HOURS, such as 8 or 0.25' >&2
    exit 2
fi
[ -n "${FLOTILLA:-}" ] || build_release flotilla
program=${FLOTILLA:-build/release/bin/flotilla}
sum=$(sha256sum <"$program") || exit 2
dir=${SOAK_DIR:-build/soak}/${sum:0:12}
mkdir -p "$dir" && touch "$dir/runs" "$dir/unchecked" "$dir/marks" || exit 2
cmp -s "$program" "$dir/flotilla" || install "$program" "$dir/flotilla" || exit 2
[ -n "${FLOTILLA:-}" ] || cp -r --parents lua cli/lua sim/backup "$dir" || exit 2

# run_seed OPTIONS: runs a fresh seed, and records it. Sets `used` to its CPU time.
run_seed() {
    local seed=$((SRANDOM << 16 ^ SRANDOM)) log=$dir/running-$BASHPID command verdict began ticks
    read -ra command <<<"$dir/flotilla sim $1 --seed $seed"
    [ "$1" != backup ] || command=(luajit "$dir/sim/backup/run.lua" --seed "$seed")
    echo "${command[*]}" >"$log"
    read_ticks && began=$ticks
    "${command[@]}" >>"$log" 2>&1
    case $? in
    0) verdict=passed ;;
    3) verdict=void ;;
    *) verdict=failed ;;
    esac
    read_ticks && used=$((ticks - began))
    grep '^  unchecked ' "$log" >>"$dir/unchecked"
    grep '^  marks ' "$log" >>"$dir/marks"
    if [ $verdict = failed ]; then
        mv "$log" "$dir/failed-$seed.log"
        printf 'soak: FAILED: %s\n      %s\n' "${command[*]}" "$(reason "$dir/failed-$seed.log")"
    fi
    echo "$verdict $used $seed $1" >>"$dir/runs"
}

# work: always runs the kind that is furthest behind its share.
work() {
    local spent=() next i used
    spent[${#kinds[@]} - 1]=$long_run
    trap 'rm -f "$dir/running-$BASHPID"' EXIT
    ulimit -c 0
    while ((SECONDS < ends)); do
        next=0
        for i in "${!kinds[@]}"; do
            ((spent[i] * ${kinds[next]%% *} >= spent[next] * ${kinds[i]%% *})) || next=$i
        done
        run_seed "${kinds[next]#* }"
        spent[next]=$((spent[next] + used + 1))
    done
}

ends=$((SECONDS + $(awk -v hours="$1" 'BEGIN { printf "%d", hours * 3600 + 0.999 }')))
echo "soak: $1 hours on $jobs cores, in $dir"
workers=()
trap 'kill -- "${workers[@]}" 2>/dev/null' INT TERM HUP
set -m # a process group for each worker, so that a signal also ends its run
for ((job = 0; job < jobs; job++)); do
    work </dev/null &
    workers+=("-$!")
done
set +m
until wait; do :; done

awk '{
        kind = $4; for (i = 5; i <= NF; i++) kind = kind " " $i
        seeds[kind]++; ticks[kind] += $2; all += $2; verdicts[$1]++
    }
    END {
        for (kind in seeds) printf "%8d seeds %8.0f CPU seconds  %s\n", seeds[kind], ticks[kind] / 100, kind
        printf "soak: %.2f CPU hours: %d passed, %d failed, %d void\n", all / 360000, verdicts["passed"], verdicts["failed"], verdicts["void"]
    }' "$dir/runs"
awk '{ for (i = 2; i < NF; i += 2) fired[$i] += $(i + 1) }
    END { for (mark in fired) if (!fired[mark]) print "soak: this mark has never fired: " mark }' "$dir/marks"
for log in "$dir"/failed-*.log; do
    [ ! -e "$log" ] || echo "repeat: $(head -1 "$log")"
done
awk '{
        kind = $5; for (i = 6; i <= NF; i++) kind = kind " " $i
        count[kind] += $2; of[kind] += $4
    }
    END {
        for (kind in of) {
            is_over = of[kind] >= 500 && 100 * count[kind] > 2 * of[kind]
            printf "soak: unchecked %d of %d %s%s\n", count[kind], of[kind], kind, is_over ? ": FAILED, more than 2 %" : ""
            if (is_over) status = 1
        }
        exit status
    }' "$dir/unchecked" || exit 1
grep -q ^passed "$dir/runs" && ! grep -q ^failed "$dir/runs"
