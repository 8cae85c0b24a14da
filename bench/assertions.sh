#!/usr/bin/env bash
# Measures signed assertions:
#   - the throughput of one node, and that of signature checks alone on the same cores
#   - the throughput through a gateway, which checks every signature before the node checks it again
#   - the throughput of three nodes, each with a replica
#   - the lag of the index, under load
#   - how much writing 10,000 assertions of one subject slows down the other shards
#   - the size of the rows, and of their files
#
#   bench/assertions.sh [TOTAL]        assertions per measurement (default: 20000)
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
total=${1:-20000}
bench=$(dirname "$flotilla")/assertion_bench
[ -x "$bench" ] || die "there is no $bench: run make build-all first"
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
clean_up() {
    node_kill
    cluster_kill_all
    rm -rf "$tmp"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

ticks=$(getconf CLK_TCK)
cpu() { # prints the CPU time of all processes in $servers, in clock ticks
    local one
    for one in "${servers[@]}"; do cat "/proc/$one/stat"; done | awk '{ n += $14 + $15 } END { print n }'
}

# measure NAMESPACE CONNECTIONS BATCH TOTAL [SUBJECTS]: submits TOTAL assertions to $endpoint, BATCH in each request.
# Prints the throughput, and the CPU time of the processes in $servers. $checks: how often these processes together
# check each signature. bench/programs/assertion_bench.c explains SUBJECTS.
measure() {
    local before alone rate
    # The baseline: signature checks alone. It is measured anew each time, because other work on the machine changes it.
    alone=$("$bench") || die 'the signature checks failed'
    before=$(cpu)
    rate=$("$bench" "$endpoint" "$@") || die 'the benchmark failed'
    printf '%s\n' "$rate"
    # Takes three numbers from the output of $bench. `check`: CPU time of one signature check in us. `bare`: checks per
    # second on all cores. From $rate: assertions per second. `each` is the servers' CPU time per assertion in us.
    awk -v used=$(($(cpu) - before)) -v ticks="$ticks" -v total="$4" -v checks="$checks" -v alone="$alone" -v rate="$rate" 'BEGIN {
        each = used / ticks / total * 1e6
        match(alone, /[0-9.]+ us of CPU/)
        check = substr(alone, RSTART) + 0
        match(alone, /[0-9]+ on [0-9]+/)
        bare = substr(alone, RSTART) + 0
        match(rate, /[0-9]+ assertions/)
        printf "  signature checks: %.2f of what libsodium alone makes on all cores\n", checks * substr(rate, RSTART) / bare
        printf "  CPU time of the servers per assertion: %.0f us, of which signature checks %.0f %% (%d x %.1f us)\n",
            each, checks * check / each * 100, checks, check }'
}

"$bench" # without arguments it measures only signature checks; done again at the end
echo "one node"
node_new "$tmp/node" 'storage = { ballast_bytes = 0 },' && node_start || die 'the node did not start'
servers=("$pid") checks=1
for buckets in 1 8; do
    "$flotilla" namespace create "facts-$buckets" --mode assertion --buckets $buckets >/dev/null || die 'no namespace'
    echo "shards: $buckets"
    measure "facts-$buckets" 16 1 $((total / 4))
    measure "facts-$buckets" 16 100 "$total"
done

echo "one subject: 10,000 assertions, while others are submitted to the 7 other shards"
shards=facts-8 hot=hot:1
# Splits the namespace so that each shard has its own region. The keys of shard i begin with the two bytes 0 and i.
for i in {1..7}; do
    key=$(printf "\\0\\x$i" | base64)
    "$flotilla" admin region.split "namespace=$shards" "key={\"base64\":\"$key\"}" >/dev/null || die 'a region was not split'
done
echo "others alone"
measure "$shards" 4 1 "$total" "without=8:$hot"
"$bench" "$endpoint" "$shards" 16 1 10000 "only=$hot" >"$tmp/hot" &
hot_pid=$!
"$bench" "$endpoint" "$shards" 4 1 "$total" "without=8:$hot" >"$tmp/beside"
wait $hot_pid || die 'the assertions of one subject were not all accepted'
printf 'beside it: '
cat "$tmp/beside"
printf 'one subject: '
cat "$tmp/hot"
stored=$("$flotilla" -n "$shards" assert query "$hot" --limit 0 -o raw | wc -l)
[ "$stored" = 10000 ] || die "$stored assertions of one subject are stored, not 10000"
node_stop
"$(dirname "$bench")/live_bytes" "$tmp/node/data/db" || die 'the rows could not be measured'

echo "a node behind a gateway"
cluster_run "$tmp/cluster" 1 'storage = { ballast_bytes = 0 },'
"$flotilla" namespace create facts --mode assertion --buckets 8 >/dev/null || die 'no namespace'
cluster_gateway 2
endpoint=$cluster_host:${cluster_ports[2]} servers=("${cluster_pids[@]}") checks=2
measure facts 16 100 "$total"
cluster_stop

echo "three nodes"
cluster_run "$tmp/three" 3 'storage = { ballast_bytes = 0 },'
"$flotilla" namespace create facts --mode assertion --buckets 8 >/dev/null || die 'no namespace'
leader=$(cluster_leader) || die 'there is no leader'
# One region has all shards. Its leader gets the requests, and followers check no signatures.
endpoint=$cluster_host:${cluster_ports[leader]} servers=("${cluster_pids[@]}") checks=1
measure facts 16 1 $((total / 4))
measure facts 16 100 "$total"
"$bench" "$endpoint" facts 16 1 "$total" >/dev/null &
load_pid=$!
sleep 2 # the load generator signs all its assertions before it submits any
"$bench" "$endpoint" facts lag
lag_code=$?
kill $load_pid 2>/dev/null || echo "  the load ended too early for this check: choose a greater TOTAL"
[ $lag_code = 0 ] || die 'the index lags, or a request has failed'
cluster_stop
"$bench"
