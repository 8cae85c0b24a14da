#!/usr/bin/env bash
# Measures what many regions, much data and background work cost, in this version and in the last release.
#
#   SECONDS_EACH=10 REGIONS='1 64 1000' KEYS=10000000 bench/scale.sh [regions|data|latency]...
#
#   regions   three nodes, a million keys in each number of REGIONS, with the leaders spread
#   data      one node with the default config, 100,000 keys and then KEYS; its memory, disk and restart
#   latency   three nodes: puts at half the peak rate, in calm moments and during flushes, splits and a move to a fourth
#
# Values have 128 bytes, every key exists, and the policies run. RELEASED names the program of the last release; without
# it, that is built from the history. VERSIONS=now measures only this version.
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
need_program
current=$flotilla released=${RELEASED:-} each=${SECONDS_EACH:-10}
loadgen=$(dirname "$current")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
[ $# -gt 0 ] || set -- regions data latency
for part; do [[ $part =~ ^(regions|data|latency)$ ]] || die "unknown part \"$part\" (regions, data, latency)"; done
read -ra versions <<<"${VERSIONS:-48b6aeb3 now}"
[[ -n $released || ${versions[*]} = now ]] || build_released 48b6aeb3
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'cluster_kill_all; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# With these parameters only the benchmark splits regions, and no replica moves to even out their numbers.
fixed_regions='policy = { params = { split = { max_ops = 1e9, max_bytes = 1e12 }, balance = { moves_max = 0 } } },'

# load OPTION...: prints operations a second; p50, p99 and p99.9 in ms; CPU of the servers in us per operation.
load() {
    "$loadgen" --keys "$keys" --seconds "$each" --callers 256 --connections 4 --brief \
        --pid "$(IFS=, && echo "${cluster_pids[*]}")" "$@" || die "requests have failed: loadgen $*"
}

cpu_ticks() { for id in "${cluster_pids[@]}"; do cat "/proc/$id/stat"; done | awk '{ sum += $14 + $15 } END { print sum }'; }

# Writes all keys. Then waits up to a minute for the compactions and splits that follow: until the nodes are nearly idle.
fill() {
    local tries before
    load --op get --seconds 0.1 --warm 0 >/dev/null # loadgen writes all keys before it reads
    for ((tries = 0; tries < 20; tries++)); do
        before=$(cpu_ticks)
        sleep 3
        (($(cpu_ticks) - before > 15)) || break
    done
}

print_row() { printf '%-9s %-32s %8s %8s %8s %9s %7s\n' "$@"; }

# row TEXT COMMAND...: prints the figures of a command that calls load.
row() {
    local figures
    figures=$("${@:2}") || exit 1
    # shellcheck disable=SC2086 # five words
    print_row "$version" "$1" $figures
}

key_at() { printf 'k%015d\n' $((keys * $1 / $2)); } # key_at 1 4: the key after a quarter of all keys
region_ids() { "$flotilla" region list -o raw | cut -f3; }

# split_into COUNT: halves regions until there are COUNT, and gives each store a third of the leaders.
split_into() {
    local parts i
    for ((parts = 2; parts < 2 * $1; parts *= 2)); do
        for ((i = 1; i < parts; i += 2)); do key_at $i $parts; done | head -n $(($1 - parts / 2)) >"$dir/keys"
        (($(region_ids | wc -l) >= parts)) || xargs -P 12 -n 1 "$flotilla" region split <"$dir/keys" >/dev/null
    done
    (($(region_ids | wc -l) == $1)) || die "there are $(region_ids | wc -l) regions instead of $1"
    # a transfer to the present leader is refused
    region_ids | awk '{ print $1, NR % 3 + 1 }' | xargs -P 12 -n 2 "$flotilla" region transfer-leader >/dev/null 2>&1
}

measure_regions() {
    local keys=1000000 count op
    cluster_run "$dir/cluster" 3 "$fixed_regions"
    fill
    for count in ${REGIONS:-1 64 1000}; do
        split_into "$count"
        for op in put get; do row "$op, regions: $count" load --op $op --warm 2; done
    done
}

measure_data() {
    local keys op memory disk began
    cluster_run "$dir/cluster" 1
    for keys in 100000 "${KEYS:-10000000}"; do
        fill
        for op in get put; do row "$op, keys: $keys" load --op $op --callers 64 --warm 5; done
    done
    memory=$(awk '/VmHWM/ { print int($2 / 1024) }' "/proc/${cluster_pids[1]}/status")
    cluster_kill 1
    disk=$(du -sm "$dir/cluster/1/db" | cut -f1) began=$(date +%s%3N)
    { cluster_start 1 && "$flotilla" kv get "$(key_at 1 2)" >/dev/null; } || die 'the node does not serve after a restart'
    printf '%-9s %s\n' "$version" "peak memory $memory MiB, disk $disk MiB, a get $(($(date +%s%3N) - began)) ms after kill -9"
}

table_files() { find "$dir/cluster" -name '*.sst' -printf '%p %s\n' 2>/dev/null; }

# calm_load OPTION...: makes short runs. Of those in which no node has flushed or compacted, prints the one with the median p99.
calm_load() {
    local i before figures
    for ((i = 0; i < 4 * each; i++)); do
        before=$(table_files)
        figures=$(load "$@" --seconds 0.25 --warm 0.05) || exit 1
        [ "$(table_files)" != "$before" ] || echo "$figures"
    done | sort -gk3 | awk '{ runs[NR] = $0 } END { print NR ? runs[int(NR / 2) + 1] : "never" }'
}

# Splits the keys into four regions, and moves a replica of the last one to store 4, unless the policies have begun that.
change_regions() {
    local quarter verdict
    for quarter in 1 2 3; do sleep 1 && "$flotilla" region split "$(key_at $quarter 4)" || return; done
    verdict=$("$flotilla" admin region.move id="$(region_ids | tail -1)" from=3 to=4 2>&1)
    [[ $verdict =~ accepted|ALREADY_EXISTS ]] || die "$verdict"
}

measure_latency() {
    local keys=1000000 peak half
    cluster_run "$dir/cluster" 3 "$fixed_regions"
    fill
    peak=$(load --op put) || exit 1
    half=(--op put --rate $((${peak%% *} / 2)))
    row 'put, calm' calm_load "${half[@]}"
    row 'put, flushes' load "${half[@]}"
    { cluster_join "$dir/cluster" 4 "$fixed_regions" && cluster_start 4; } || die 'node 4 did not join'
    change_regions >/dev/null &
    row 'put, flushes, splits and a move' load "${half[@]}"
    wait $! || die 'the regions were not changed'
}

for part; do
    echo
    print_row version load ops/s 'p50 ms' 'p99 ms' 'p99.9 ms' 'CPU us'
    for version in "${versions[@]}"; do
        if [ "$version" = now ]; then flotilla=$current; else flotilla=$released; fi
        "measure_$part"
        cluster_kill_all
        cluster_pids=() cluster_ports=()
        rm -rf "$dir/cluster"
    done
done
