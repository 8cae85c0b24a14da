#!/usr/bin/env bash
# Measures this version beside the first release, each on a cluster of three nodes: puts and gets with one region and
# with 64, and the time until all 64 regions accept writes again after kill -9 of a node under load.
#
# The speed of a shared machine changes within seconds. So both clusters run at the same time, and get the load
# alternately. Each cluster runs each load TURNS times, and has a node killed KILLS times. All this is done CLUSTERS
# times, with new clusters. Prints geometric means, and the 95 % confidence interval of each ratio.
#
#   CLUSTERS=4 TURNS=8 KILLS=5 SECONDS_EACH=1 bench/release.sh [RELEASED_PROGRAM]
#
# Without RELEASED_PROGRAM it builds commit c9a489a, once.
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
# shellcheck source=clusters.sh
. bench/clusters.sh
need_program
current=$flotilla released=${1:-}
loadgen=$(dirname "$current")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
[ -n "$released" ] || build_released
keys=64000 regions=64
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
declare -A program=([released]=$released [current]=$current)
trap 'kill_clusters; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM

# first_key N: prints the first of loadgen's keys in region N, from 0.
first_key() { printf 'k%015d\n' $(($1 * keys / regions)); }

# load OP SECONDS: prints operations per second.
load() {
    "$loadgen" --endpoint "$FLOTILLA_ENDPOINT" --op "$1" --seconds "$2" --value 128 --callers 256 --connections 4 \
        --keys $keys --brief | awk '{ print $1 }'
}

# Splits the keys into regions of equal size.
split_keys() {
    local step i
    for ((step = regions / 2; step > 0; step /= 2)); do # each pass halves all regions at once
        for ((i = step; i < regions; i += 2 * step)); do first_key $i; done |
            xargs -P 8 -n 1 "$flotilla" region split >/dev/null || die 'a region was not split'
    done
    spread_leaders
}

# Spreads the leaders over the three stores, round-robin by region id. Ignores errors, because a transfer to the current
# leader is refused.
spread_leaders() {
    local id
    for id in $("$flotilla" region list -o raw | cut -f3); do echo "$id $((id % 3 + 1))"; done |
        xargs -P 8 -n 2 "$flotilla" region transfer-leader >/dev/null 2>&1
}

# Kills a node under load. Prints the milliseconds until every region has acknowledged a write. Then starts the node
# again, and gives it its leaderships back.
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
    cluster_start 2 || die 'the killed node does not start'
    sleep 2
    spread_leaders
}

# start NAME: starts a new cluster of the version `released` or `current`.
start() {
    start_cluster "$1" "${program[$1]}" "$tmp/$1" 3 'storage = { ballast_bytes = 0 },'
    load get 1 >/dev/null # writes all keys first
}

# in_turns ROW PAIRS COMMAND...: runs the command PAIRS times on each of the two clusters, in the order A B B A ...
# Appends its output to $tmp/released.ROW or $tmp/current.ROW. ROW is the number of a row in the final table.
in_turns() {
    local pair name
    for ((pair = 0; pair < $2; pair++)); do
        for name in "${order[@]}"; do on "$name" "${@:3}" >>"$tmp/$name.$1"; done
        order=("${order[1]}" "${order[0]}")
    done
}

order=(released current) turns=${TURNS:-8} each=${SECONDS_EACH:-1}
for ((rep = 1; rep <= ${CLUSTERS:-4}; rep++)); do
    echo "bench: clusters $rep" >&2
    for name in "${order[@]}"; do start "$name"; done
    in_turns 1 "$turns" load put "$each"
    in_turns 2 "$turns" load get "$each"
    for name in "${order[@]}"; do on "$name" split_keys; done
    in_turns 3 "$turns" load put "$each"
    in_turns 4 "$turns" load get "$each"
    in_turns 5 "${KILLS:-5}" recovery_ms
    kill_clusters
done
rows=('' 'one region, puts/s' 'one region, gets/s' "$regions regions, puts/s" "$regions regions, gets/s" 'ms after kill -9')
printf '%-20s %9s %9s %6s %14s\n' '' released now ratio '95 % interval'
# Averages logarithms, to get geometric means. `mean` is the mean of log(current / released), and `error` is half the
# width of its confidence interval. NR is the number of pairs.
for i in 1 2 3 4 5; do
    paste "$tmp/released.$i" "$tmp/current.$i" | awk -v row="${rows[i]}" '
        { old += log($1); new += log($2); squares += log($2 / $1) ^ 2 }
        END {
            mean = (new - old) / NR
            error = NR > 1 ? (2 + 4 / NR) * sqrt((squares / NR - mean ^ 2) / (NR - 1)) : 0 # 2 + 4 / NR: close to t of Student
            printf "%-20s %9d %9d %6.2f %6.2f to %.2f\n", row, exp(old / NR), exp(new / NR), exp(mean), exp(mean - error), exp(mean + error)
        }'
done
