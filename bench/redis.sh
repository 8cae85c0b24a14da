#!/usr/bin/env bash
# Gives Flotilla and Redis the load of redis-benchmark and of BullMQ, in turn. bench/README.md has the method.
#
#   bench/redis.sh [PART[:ROW,...]]...      default: all, in about four minutes
#
#   one         single commands on one node. Its rows are set, get, incr, lpush, lpop, hset and zadd
#   three       the same on three nodes, through the leader and through a follower
#   pipelines   of 16 commands; by default set, get and lpush
#   bullmq      jobs
#   reads       from one connection, of 100,000 strings and a sorted set of 42,000 members, which replace all other keys.
#               Its rows are dbsize, zcount, zrange (10 members), zrank, mget (100 keys) and absent (GET, in pipelines)
#
# A row has REPS runs (3 in `one`, else 1) of REQUESTS (40000; four times as many in pipelines) or JOBS (5000), on
# CONNECTIONS (64). SYSTEMS replaces those of the parts: any of "redis one three follower". PROFILE=FILE: perf records the
# nodes during each run, and FILE keeps the last.
#
#   REPS=1 bench/redis.sh one:set,get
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
requests=${REQUESTS:-40000} cases=("$@")
[ $# -gt 0 ] || cases=(one three pipelines bullmq reads)
commands=set,get,incr,lpush,lpop,hset,zadd reads=dbsize,zcount,zrange,zrank,mget,absent
declare -A rows_of=([one]=$commands [three]=$commands [pipelines]='set,get,lpush' [bullmq]=jobs [reads]=$reads)
declare -A systems_of=([one]='redis one' [three]='redis three follower' [reads]='redis one')
# The goals of one node, as ratios to Redis.
declare -A rate_goal=([one:set]=0.8 [one:incr]=0.8 [one:lpush]=0.8 [one:hset]=0.8)
declare -A cpu_goal=([one:set]=2 [one:incr]=2 [one:lpush]=2 [one:hset]=2 [one:get]=1 [one:zadd]=4
    [pipelines:set]=3.5 [pipelines:lpush]=3.5 [bullmq:jobs]=4 [reads:zcount]=8 [reads:zrange]=8 [reads:zrank]=8 [reads:mget]=2)
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
declare -A pids=() port=() is_filled=() # of each system

clean_up() {
    if [ -n "${pids[redis]:-}" ]; then kill -9 "${pids[redis]}" && wait "${pids[redis]}"; fi
    kill_clusters
    rm -rf "$dir"
} 2>/dev/null
trap clean_up EXIT
trap 'exit 130' INT TERM

# start_nodes SYSTEM COUNT
start_nodes() {
    start_cluster_with_redis "$1" "$flotilla" "$dir/$1" "$2"
    create_redis_namespace
    port[$1]=$(redis_port_of 1) pids[$1]=${pids_of[$1]// /,}
    [ "$2" = 1 ] || port[follower]=$(redis_port_of 2) pids[follower]=${pids[$1]}
}

# Prints the CPU time of a system's processes so far, in microseconds.
cpu_us() {
    local one
    for one in ${pids[$1]//,/ }; do cat "/proc/$one/stat"; done | awk '{ sum += $14 + $15 } END { printf "%.0f\n", sum * 1e4 }'
}

start_system() {
    [ -z "${port[$1]:-}" ] || return 0
    case $1 in
    redis)
        redis_start 1 || die 'Redis does not answer'
        port[redis]=$redis_port
        ;;
    one) start_nodes one 1 ;;
    three | follower) start_nodes three 3 ;;
    *) die "unknown system \"$1\" (redis, one, three, follower)" ;;
    esac
}

# fill SYSTEM: replaces its keys with those of `reads`.
fill() {
    [ -z "${is_filled[$1]:-}" ] || return 0
    is_filled[$1]=yes
    awk 'BEGIN {
        print "FLUSHALL"
        for (i = 0; i < 100000; i++) printf "%s key:%012d %0128d%s", i % 100 ? "" : "MSET", i, i, i % 100 == 99 ? "\n" : ""
        for (i = 0; i < 42000; i++) printf "%s %d member:%d%s", i % 100 ? "" : "ZADD ranks", rand() * 1e6, i, i % 100 == 99 ? "\n" : ""
    }' | redis-cli -h 127.0.0.1 -p "${port[$1]}" --pipe >/dev/null || die "could not fill $1"
}

# draw_reads ROW COUNT: prints the commands. redis-benchmark cannot draw an index, or the two ends of a range.
draw_reads() {
    awk -v row="$1" -v count="$2" 'function below(n) { return int(rand() * n) }
        BEGIN {
            while (count--) {
                a = below(1e6); b = below(1e6); i = below(42000)
                if (row == "zcount") print "ZCOUNT ranks", (a < b ? a : b), (a < b ? b : a)
                else if (row == "zrange") print "ZRANGE ranks", i, i + 9
                else if (row == "zrank") print "ZRANK ranks member:" i
                else if (row == "dbsize") print "DBSIZE"
                else for (k = 0; k < 100; k++) printf "%s key:%012d%s", k ? "" : "MGET", below(1e5), k == 99 ? "\n" : ""
            }
        }'
}

# measure PART ROW SYSTEM: one run. Prints the system, its rate, p99 and CPU time per operation.
measure() {
    local before began result perf=() count=$requests depth=1
    [ "$1" != pipelines ] || count=$((4 * requests)) depth=16
    local load=(redis-benchmark -h 127.0.0.1 -p "${port[$3]}" -n "$count" -c "${CONNECTIONS:-64}" -d 128 -r 100000 --csv)
    if [[ $2 = lpop && $(redis-cli -h 127.0.0.1 -p "${port[$3]}" llen mylist) -lt $count ]]; then
        "${load[@]}" -t lpush -P 16 >/dev/null
    fi
    load+=(-t "$2" -P "$depth")
    if [ "$1" = bullmq ]; then
        count=${JOBS:-5000}
        load=(env NODE_PATH=build/npm/node_modules node bench/peers/bullmq.cjs "${port[$3]}" "$count")
    fi
    if [ "$1" = reads ]; then
        fill "$3"
        count=$((requests / 2)) load=(sh -c "redis-cli -h 127.0.0.1 -p ${port[$3]} <'$dir/reads' >/dev/null")
        [ "$2" != dbsize ] || count=$((requests / 1000 + 1))
        if [ "$2" = absent ]; then
            count=$((10 * requests))
            load=(redis-benchmark -h 127.0.0.1 -p "${port[$3]}" -n "$count" -c 1 -P 16 -r 10000 --csv get absent:__rand_int__)
        else
            draw_reads "$2" "$count" >"$dir/reads"
        fi
    fi
    [[ -z ${PROFILE:-} || $3 = redis ]] || perf=(perf record -q -e cpu-clock -F 1999 --call-graph fp -p "${pids[$3]}" -o "$PROFILE" --)
    before=$(cpu_us "$3") began=$(date +%s%N)
    result=$("${perf[@]}" "${load[@]}") || die "the load has failed: $1, $2, $3"
    [ -n "$result" ] || result=,$((count * 10 ** 9 / ($(date +%s%N) - began))),,,,,0 # redis-cli tells no latency
    tail -1 <<<"$result" | tr -d '"' | awk -F, -v name="$3" -v us=$(($(cpu_us "$3") - before)) -v count="$count" '{ print name, $2, $7, us / count }'
}

# median SYSTEM COLUMN: of the runs of a row; of two the lower.
median() {
    awk -v name="$1" -v column="$2" '$1 == name { print $column }' "$dir/runs" | sort -g |
        awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'
}

# row PART ROW: prints the medians of each system, and whether one node meets its goals.
row() {
    local rep system reps=${REPS:-1} systems=${SYSTEMS:-${systems_of[$1]:-redis one three follower}}
    [ "$1" != one ] || reps=${REPS:-3}
    for system in $systems; do start_system "$system"; done
    for ((rep = 0; rep < reps; rep++)); do
        for system in $systems; do measure "$1" "$2" "$system"; done
    done >"$dir/runs"
    for system in $systems; do
        echo "$system $(median "$system" 2) $(median "$system" 3) $(median "$system" 4)"
    done | awk -v part="$1" -v row="$2" -v cpu_max="${cpu_goal[$1:$2]:-}" -v rate_min="${rate_goal[$1:$2]:-}" '
        { printf "%-10s %-6s %-9s %9d %8.2f %10.1f", part, row, $1, $2, $3, $4 }
        $1 == "redis" { rate = $2; cpu = $4 }
        $1 != "redis" && cpu { printf " %9.2f %9.2f", $2 / rate, $4 / cpu }
        $1 == "one" && cpu && rate_min { printf "   rate at least %s: %s", rate_min, ($2 / rate >= rate_min ? "met" : "MISSED") }
        $1 == "one" && cpu && cpu_max { printf "   CPU at most %s: %s", cpu_max, ($4 / cpu <= cpu_max ? "met" : "MISSED") }
        { print "" }'
}

for case in "${cases[@]}"; do
    [[ $case =~ ^((one|three|pipelines)(:(${commands//,/|})(,(${commands//,/|}))*)?|bullmq|reads(:(${reads//,/|})(,(${reads//,/|}))*)?)$ ]] ||
        die "unknown case \"$case\": give bullmq, or one, three or pipelines, perhaps with a colon and some of $commands; or reads, with some of $reads"
done
printf '%-10s %-6s %-9s %9s %8s %10s %9s %9s\n' part row system ops/s 'p99 ms' 'cpu us/op' 'rate x' 'cpu x'
for case in "${cases[@]}"; do
    if [[ $case = bullmq && ! -d build/npm/node_modules/bullmq ]]; then
        echo 'bench: BullMQ is not installed (scripts/deps.sh npm): measured without it'
        continue
    fi
    [[ $case = *:* ]] || case+=:${rows_of[$case]}
    IFS=, read -ra rows <<<"${case#*:}"
    for name in "${rows[@]}"; do row "${case%%:*}" "$name"; done
done
echo '(CPU is of all servers of a system; x: over Redis)'
