#!/usr/bin/env bash
# Measures what many regions and much data cost, in this version and in the last release.
#
#   REPS=2 SECONDS_EACH=10 REGIONS='1 64 1000' KEYS=10000000 bench/scale.sh [regions|data]...
#
#   regions   three nodes, a million keys in each number of REGIONS, with the leaders spread
#   data      one node with the default config, with 100,000 keys and with KEYS; its memory, disk and restart
#
# The speed of a shared machine changes, so the clusters take REPS turns (A B B A). A row has their means.
#
# Values have 128 bytes, every key exists, and the policies run. RELEASED names the program of the last release; without
# it, that is built from the history. VERSIONS=now measures only this version, and 'now last' starts it first.
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
# shellcheck source=clusters.sh
. bench/clusters.sh
# shellcheck source=splits.sh
. bench/splits.sh
# shellcheck source=usage.sh
. bench/usage.sh
need_program
current=$flotilla released=${RELEASED:-} each=${SECONDS_EACH:-10} reps=${REPS:-2}
loadgen=$(dirname "$current")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
[ $# -gt 0 ] || set -- regions data
for part; do [[ $part =~ ^(regions|data)$ ]] || die "unknown part \"$part\" (regions, data)"; done
read -ra versions <<<"${VERSIONS:-last now}"
[[ -n $released || ${versions[*]} = now ]] || build_released "$(last_release)"
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
declare -A program=([last]=$released [now]=$current)
trap 'kill_clusters; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# load OPTION...: prints operations a second; p50, p99 and p99.9 in ms; CPU of the servers in us per operation.
load() {
    "$loadgen" --keys "$keys" --seconds "$each" --callers 256 --connections 4 --brief \
        --pid "$(IFS=, && echo "${cluster_pids[*]}")" "$@" || die "requests have failed: loadgen $*"
}

# Gets become up to three times as fast while the nodes cache their rows. After a fixed time, two clusters would be at
# different points of that slope. So this reads each key three times on average.
warm_caches() {
    local gets=0 result
    while ((gets < 3 * keys)); do
        result=$(each=2 load --op get --warm 0) || exit
        gets=$((gets + 2 * ${result%% *}))
    done
}

# start VERSION KEYS COUNT [CONFIG]: starts the cluster VERSION/KEYS, adds it to $names, and writes all keys.
start() {
    names+=("$1/$2")
    start_cluster "$1/$2" "${program[$1]}" "$dir/$1-$2" "${@:3}"
    keys=$2 load --op get --seconds 0.1 --warm 0 >/dev/null # loadgen writes all keys before it reads
    wait_until_idle 1
}

# in_turn REP WORD...: prints the words, for every other REP in reverse order.
in_turn() { printf '%s\n' "${@:2}" | if (($1 % 2)); then tac; else cat; fi; }

print_row() { printf '%-18s %-32s %8s %8s %8s %9s %7s\n' "$@"; }

# note_pairs TEXT NAME: records the turns of the release's cluster NAME beside those of this version, for ratios.awk.
note_pairs() {
    local row=$1 keys=${2#*/}
    [ "$part" = regions ] || row+=", keys: $keys"
    paste "${dir_of[$2]}/turns" "${dir_of[now/$keys]}/turns" |
        awk -F '\t' -v OFS='\t' -v row="$row" '{ print row, $1 + 0, $2 + 0 }' >>"$dir/pairs"
}

# rows TEXT COMMAND...: runs a command that calls load on each cluster of $names, $reps times. Prints the means.
rows() {
    local rep name keys
    for ((rep = 0; rep < reps; rep++)); do
        for name in $(in_turn $rep "${names[@]}"); do
            keys=${name#*/}
            on "$name" "${@:2}" >>"${dir_of[$name]}/turns"
            wait_until_idle 1
        done
    done
    for name in "${names[@]}"; do
        [[ $name = now/* || ${#versions[@]} = 1 ]] || note_pairs "$1" "$name"
    done
    for name in "${names[@]}"; do
        # shellcheck disable=SC2046 # five words
        print_row "$name" "$1" $(awk '{ for (i = 1; i <= 5; i++) s[i] += $i }
            END { printf "%d %.2f %.1f %.1f %.1f", s[1] / NR, s[2] / NR, s[3] / NR, s[4] / NR, s[5] / NR }' "${dir_of[$name]}/turns")
        rm "${dir_of[$name]}/turns"
    done
}

measure_regions() {
    local keys=1000000 names=() version name count
    for version in "${versions[@]}"; do start "$version" $keys 3 "$fixed_regions"; done
    for count in ${REGIONS:-1 64 1000}; do
        for name in "${names[@]}"; do on "$name" split_into "$count"; done
        for name in "${names[@]}"; do on "$name" wait_until_idle 2; done
        rows "put, regions: $count" load --op put --warm 2
        for name in "${names[@]}"; do on "$name" warm_caches; done
        rows "get, regions: $count" load --op get --warm 1
    done
}

print_resources() {
    local memory disk began
    memory=$(awk '/VmHWM/ { print int($2 / 1024) }' "/proc/${cluster_pids[1]}/status")
    cluster_kill 1
    disk=$(du -sm "$cluster_dir/1/db" | cut -f1) began=$(date +%s%3N)
    { cluster_start 1 && "$flotilla" kv get "$(keys=0 key_at 0 1)" >/dev/null; } || die 'the node does not serve after a restart'
    printf '%-18s %s\n' "$1" "peak memory $memory MiB, disk $disk MiB, a get $(($(date +%s%3N) - began)) ms after kill -9"
}

measure_data() {
    local names=() count version name op
    for count in "${KEYS:-10000000}" 100000; do
        for version in "${versions[@]}"; do start "$version" "$count" 1; done
    done
    # long, because a node pauses between the measurements that lead to splits
    for version in "${versions[@]}"; do on "$version/${KEYS:-10000000}" wait_until_idle 15; done
    for op in get put; do rows $op load --op $op --callers 64 --warm 5; done
    for name in "${names[@]}"; do on "$name" print_resources "$name"; done
}

for part; do
    echo
    print_row version/keys load ops/s 'p50 ms' 'p99 ms' 'p99.9 ms' 'CPU us'
    "measure_$part"
    kill_clusters
done
[ ! -f "$dir/pairs" ] || { echo && awk -f bench/ratios.awk "$dir/pairs"; }
