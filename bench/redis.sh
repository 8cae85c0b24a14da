#!/usr/bin/env bash
# Gives Flotilla and Redis the load of redis-benchmark and of BullMQ, in turn. docs/benchmarks.md has the method.
#
#   bench/redis.sh [commands|pipelines|bullmq]...      default: all, in about five minutes
#
# REPS (3) runs of REQUESTS (60000; four times as many in pipelines) or JOBS (10000) for each row, on CONNECTIONS (64).
# TESTS ("set get incr lpush lpop hset zadd"). SYSTEMS ("redis one three follower"). PROFILE=FILE: perf records the
# nodes during each run, and FILE keeps the last.
#
#   REPS=1 TESTS=get SYSTEMS='redis one' bench/redis.sh commands
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=clusters.sh
. bench/clusters.sh
# shellcheck source=peers/start.sh
. bench/peers/start.sh
need_program
command -v redis-benchmark >/dev/null || { echo 'bench: Redis is not installed (make deps-bench)'; exit 77; }
reps=${REPS:-3} requests=${REQUESTS:-60000} parts=("$@")
[ $# -gt 0 ] || parts=(commands pipelines bullmq)
read -ra systems <<<"${SYSTEMS:-redis one three follower}"
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
declare -A pids=() port=() # of each system

clean_up() {
    if [ -n "${pids[redis]:-}" ]; then kill -9 "${pids[redis]}" && wait "${pids[redis]}"; fi
    kill_clusters
    rm -rf "$dir"
} 2>/dev/null
trap clean_up EXIT
trap 'exit 130' INT TERM

retry() {
    local tries
    for ((tries = 0; tries < 100; tries++)); do
        "$@" >/dev/null 2>"$dir/error" && return
        sleep 0.1
    done
    die "$* has failed: $(cat "$dir/error")"
}
is_led_by_first() {
    local region
    region=$("$flotilla" region find -n redis a -o json) && [ "$(jq .leader <<<"$region")" = 1 ] && return
    "$flotilla" region transfer-leader "$(jq .id <<<"$region")" 1
    return 1
}
answers() { [ "$(redis-cli -h 127.0.0.1 -p "$1" set ready 1)" = OK ]; }

# start_nodes SYSTEM COUNT: the policies do not run, so there is one region, and the first node leads it.
start_nodes() {
    local i ports=()
    cluster_pids=()
    cluster_new "$dir/$1" "$2" "policy = { interval_ms = 0 }, storage = { ballast_bytes = 0 },
  redis = { address = '127.0.0.1:1' }," || die 'init failed'
    for ((i = 1; i <= $2; i++)); do
        ports[i]=$(free_port) || die 'there is no free port'
        sed -i "s/:1'/:${ports[i]}'/" "$dir/$1/$i.lua"
        cluster_start "$i" || die "node $i did not start"
    done
    program_of[$1]=$flotilla dir_of[$1]=$dir/$1 endpoint_of[$1]=$FLOTILLA_ENDPOINT pids_of[$1]=${cluster_pids[*]}
    retry "$flotilla" namespace create redis --mode redis
    retry is_led_by_first
    for i in "${ports[@]}"; do retry answers "$i"; done
    port[$1]=${ports[1]} pids[$1]=${pids_of[$1]// /,}
    [ "$2" = 1 ] || port[follower]=${ports[2]} pids[follower]=${pids[$1]}
}

# Prints the CPU time of a system's processes so far, in microseconds.
cpu_us() {
    local one
    for one in ${pids[$1]//,/ }; do cat "/proc/$one/stat"; done | awk '{ sum += $14 + $15 } END { printf "%.0f\n", sum * 1e4 }'
}

# measure PART ROW SYSTEM COUNT COMMAND...: the command does so many operations, and prints their rate and p99.
measure() {
    local before result perf=()
    [[ -z ${PROFILE:-} || $3 = redis ]] || perf=(perf record -q -e cpu-clock -F 1999 --call-graph fp -p "${pids[$3]}" -o "$PROFILE" --)
    before=$(cpu_us "$3")
    result=$("${perf[@]}" "${@:5}") || die "the load has failed: $1, $2, $3"
    echo "$1 $2 $3 $(tail -1 <<<"$result" | tr -d '"' | awk -F, '{ print $2, $7 }') $((($(cpu_us "$3") - before) * 10 / $4))" |
        tee -a "$dir/rows" | sed 's/^/bench: /' >&2
}

# benchmark PART PIPELINE COUNT
benchmark() {
    local test rep system
    for test in ${TESTS:-set get incr lpush lpop hset zadd}; do
        for ((rep = 0; rep < reps; rep++)); do
            for system in "${systems[@]}"; do
                measure "$1" "$test" "$system" "$3" redis-benchmark -h 127.0.0.1 -p "${port[$system]}" -t "$test" -P "$2" -n "$3" \
                    -c "${CONNECTIONS:-64}" -d 128 -r 100000 --csv
            done
        done
    done
}
commands_part() { benchmark commands 1 "$requests"; }
pipelines_part() { benchmark pipelines 16 $((4 * requests)); }

bullmq_part() {
    local rep system jobs=${JOBS:-10000}
    [ -d build/npm/node_modules/bullmq ] || { echo 'bench: BullMQ is not installed (scripts/deps.sh npm): measured without it'; return; }
    for ((rep = 0; rep < reps; rep++)); do
        for system in "${systems[@]}"; do
            measure bullmq jobs "$system" "$jobs" env NODE_PATH=build/npm/node_modules node bench/peers/bullmq.cjs "${port[$system]}" "$jobs"
        done
    done
}

for part in "${parts[@]}"; do
    declare -F "${part}_part" >/dev/null || die "unknown part \"$part\" (commands, pipelines, bullmq)"
done
for system in "${systems[@]}"; do
    case $system in
    redis)
        redis_start 1 || die 'Redis does not answer'
        port[redis]=$redis_port
        ;;
    one) start_nodes one 1 ;;
    three | follower) [ -n "${port[three]:-}" ] || start_nodes three 3 ;;
    *) die "unknown system \"$system\" (redis, one, three, follower)" ;;
    esac
done
for part in "${parts[@]}"; do "${part}_part"; done

# Each row is the run with the median rate; of two the slower.
sort -s -k4,4g "$dir/rows" | awk -v reps="$reps" '
    NR == FNR { if (++seen[$1, $2, $3] == int((reps + 1) / 2)) { rate[$1, $2, $3] = $4; p99[$1, $2, $3] = $5; cpu[$1, $2, $3] = $6 / 10 } next }
    FNR == 1 { printf "\n%-10s %-6s %-9s %9s %8s %10s %11s\n", "part", "row", "system", "ops/s", "p99 ms", "cpu us/op", "over Redis" }
    !shown[$1, $2, $3]++ {
        key = $1 SUBSEP $2 SUBSEP $3
        printf "%-10s %-6s %-9s %9d %8.2f %10.1f", $1, $2, $3, rate[key], p99[key], cpu[key]
        ratio = $3 != "redis" && rate[$1, $2, "redis"] ? rate[key] / rate[$1, $2, "redis"] : 0
        goal = $2 ~ /^(set|get|incr)$/ ? 1 : 0.7
        if (ratio) printf " %11.2f", ratio
        if (ratio && $1 == "commands" && $3 == "one") printf "   at least %.1f: %s", goal, (ratio >= goal ? "met" : "MISSED")
        print ""
    }' - "$dir/rows"
echo "(medians of $reps runs; CPU is of all servers of a system)"
