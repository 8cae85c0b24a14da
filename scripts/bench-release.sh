#!/usr/bin/env bash
# Measures this version beside the first release, in turns, each time on a new cluster of three nodes: puts and gets
# with one region and with 64, and the time until all 64 regions accept writes again after kill -9 of a node under load.
# Prints the medians.
#
#   REPS=9 SECONDS_EACH=1 scripts/bench-release.sh [RELEASED_PROGRAM]      default: builds commit c9a489a, once
set -uo pipefail
# shellcheck source=lib.sh
. "$(dirname "$0")/lib.sh"
need_program
current=$flotilla released=${1:-}
loadgen=$(dirname "$current")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
[ -n "$released" ] || build_released
keys=64000 regions=64
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'cluster_kill_all; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM

# first_key N: prints the first of loadgen's keys in region N, from 0.
first_key() { printf 'k%015d\n' $(($1 * keys / regions)); }

# load OP SECONDS: prints operations per second.
load() {
    "$loadgen" --endpoint "$FLOTILLA_ENDPOINT" --op "$1" --seconds "$2" --value 128 --callers 256 --connections 4 \
        --keys $keys --brief | awk '{ print $1 }'
}

# Splits the keys into regions of equal size, and lets the three stores lead them in turn.
split_keys() {
    local step i id
    for ((step = regions / 2; step > 0; step /= 2)); do # each pass halves all regions at once
        for ((i = step; i < regions; i += 2 * step)); do first_key $i; done |
            xargs -P 8 -n 1 "$flotilla" region split >/dev/null || die 'a region was not split'
    done
    # A transfer to the store that leads already is refused.
    for id in $("$flotilla" region list -o raw | cut -f3); do echo "$id $((id % 3 + 1))"; done |
        xargs -P 8 -n 2 "$flotilla" region transfer-leader >/dev/null 2>&1
}

# Kills a node under load. Prints the milliseconds until every region has acknowledged a write.
recovery_ms() {
    local i began
    for ((i = 0; i < regions; i++)); do printf '{"key_text":"%s+","value_text":"v"}\n' "$(first_key $i)"; done >"$tmp/each.jsonl"
    load put 3 >/dev/null 2>&1 &
    sleep 1
    cluster_kill 2
    began=$(date +%s%N)
    "$current" kv load "$tmp/each.jsonl" >/dev/null 2>&1 || die 'a region does not accept writes'
    echo $((($(date +%s%N) - began) / 1000000))
    wait $!
}

# measure NAME PROGRAM: appends one result to each of the files $tmp/NAME.1 to $tmp/NAME.5.
measure() {
    local each=${SECONDS_EACH:-1}
    flotilla=$2
    cluster_run "$tmp/cluster" 3 'storage = { ballast_bytes = 0 },'
    load get "$each" >"$tmp/ignored" # writes all keys first
    load put "$each" >>"$tmp/$1.1"
    load get "$each" >>"$tmp/$1.2"
    split_keys
    load put "$each" >>"$tmp/$1.3"
    load get "$each" >>"$tmp/$1.4"
    recovery_ms >>"$tmp/$1.5"
    cluster_kill_all
    rm -rf "$tmp/cluster"
}

median() { sort -n "$1" | awk '{ value[NR] = $1 } END { print value[int((NR + 1) / 2)] }'; }

for ((rep = 1; rep <= ${REPS:-9}; rep++)); do
    echo "bench: pair $rep" >&2
    measure released "$released"
    measure current "$current"
done
rows=('' 'one region, puts/s' 'one region, gets/s' "$regions regions, puts/s" "$regions regions, gets/s" 'ms after kill -9')
printf '%-20s %9s %9s %6s\n' '' released now ratio
for i in 1 2 3 4 5; do
    awk -v row="${rows[i]}" -v old="$(median "$tmp/released.$i")" -v new="$(median "$tmp/current.$i")" \
        'BEGIN { printf "%-20s %9d %9d %6.2f\n", row, old, new, new / old }'
done
