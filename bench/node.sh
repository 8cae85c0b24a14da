#!/usr/bin/env bash
# Compares one node with one Redis, in turn. On both sides each caller has a connection of its own, and no pipeline.
#
#   REPS=3 SECONDS_EACH=2 LOADS="put:64 get:1" SYSTEMS="redis strong txn" bench/node.sh
#
# LOADS: an operation and its callers, on 100,000 keys with values of 128 bytes. SYSTEMS, of which the first is the
# base of the ratios:
#   redis, everysec   Redis with appendfsync always, or everysec
#   strong, txn       a namespace of that mode
#   floor             net_floor, which stores nothing
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=peers/start.sh
. bench/peers/start.sh
need_program
bin=$(dirname "$flotilla") reps=${REPS:-3} each=${SECONDS_EACH:-2}
[[ -x $bin/loadgen && -x $bin/net_floor ]] || die "$bin lacks the benchmarks: run make build-all first"
wanted=${SYSTEMS:-redis everysec strong txn floor}
if ! command -v "$redis_server" >/dev/null; then
    echo 'bench: Redis is not installed (make deps-bench): measured without it'
    wanted=${wanted/redis/} wanted=${wanted/everysec/}
fi
read -ra systems <<<"$wanted"
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
declare -A pids=() namespace=([strong]=1 [txn]=2)
trap '{ node_kill; kill -9 "${pids[@]}"; wait; } 2>/dev/null; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

cpu_ticks() { awk '{ print $14 + $15 }' "/proc/$1/stat"; }

# redis_load FSYNC OP CALLERS: prints the columns of loadgen --brief. redis-benchmark needs a count, not a time.
redis_load() {
    local count before line
    count=$(awk -v seconds="$each" -v callers="$3" 'BEGIN { print int(seconds * (callers > 1 ? 40000 : 5000)) }')
    redis-cli -h 127.0.0.1 -p "$redis_port" config set appendfsync "$1" >/dev/null || return
    before=$(cpu_ticks "${pids[redis]}")
    line=$(redis_benchmark -t "${2/put/set}" -c "$3" -n "$count" | tail -1 | tr -d '"') || return
    awk -F, -v ticks=$(($(cpu_ticks "${pids[redis]}") - before)) -v count="$count" \
        '{ printf "%.0f %s %s - %.1f\n", $2, $5, $7, ticks * 1e4 / count }' <<<"$line"
}
redis_benchmark() { redis-benchmark -h 127.0.0.1 -p "$redis_port" -d 128 -r 100000 --csv "$@"; }

# load SYSTEM OP CALLERS
load() {
    local loadgen=("$bin/loadgen" --op "$2" --callers "$3" --connections "$3" --seconds "$each" --warm 0.2 --brief)
    case $1 in
    redis) redis_load always "$2" "$3" ;;
    everysec) redis_load everysec "$2" "$3" ;;
    floor) "${loadgen[@]}" --endpoint "$(cat "$dir/floor")" --pid "${pids[floor]}" --no-fill ;;
    *) "${loadgen[@]}" --endpoint "$endpoint" --pid "$pid" --namespace "${namespace[$1]}" ;;
    esac
}

# start SYSTEM: nearly all keys then exist, and have been used.
# shellcheck disable=SC2119 # the node needs no arguments
start() {
    case $1 in
    redis | everysec)
        [ -n "${pids[redis]:-}" ] || { redis_start 1 && redis_benchmark -t set -P 100 -n 400000 >/dev/null; }
        ;;
    floor)
        "$bin/net_floor" >"$dir/floor" &
        pids[floor]=$!
        ;;
    strong | txn)
        [ -d "$dir/node" ] || { node_new "$dir/node" && node_start && "$flotilla" namespace create t --mode txn >/dev/null; } &&
            "$bin/loadgen" --endpoint "$endpoint" --namespace "${namespace[$1]}" --op get --callers 256 --warm 0 --seconds 2 >/dev/null
        ;;
    *) die "unknown system \"$1\" (redis, everysec, strong, txn, floor)" ;;
    esac
}

# The time of a bare write and sync of one block, in a file that does not grow.
print_sync_time() {
    local count=500 began
    dd if=/dev/zero of="$dir/sync" bs=4k count=$count conv=fsync status=none
    began=${EPOCHREALTIME/[.,]/}
    dd if=/dev/zero of="$dir/sync" bs=4k count=$count conv=notrunc oflag=dsync status=none
    echo "a bare sync takes $(((${EPOCHREALTIME/[.,]/} - began) / count)) us"
}

print_sync_time
for system in "${systems[@]}"; do start "$system" || die "$system could not be started and filled"; done
format='%-4s %11s %-9s %9s %8s %8s %10s %6s\n'
# shellcheck disable=SC2059
printf "$format" op connections system ops/s 'p50 ms' 'p99 ms' 'cpu us/op' ratio
for one in ${LOADS:-put:1 put:16 put:64 put:256 get:1 get:16 get:64 get:256}; do
    for ((rep = 0; rep < reps; rep++)); do
        for system in "${systems[@]}"; do
            load "$system" "${one%:*}" "${one#*:}" >>"$dir/$one-$system" || die "the load on $system has failed"
        done
    done
    for system in "${systems[@]}"; do
        echo "${one/:/ } $system $(sort -n "$dir/$one-$system" | sed -n "$(((reps + 1) / 2))p")"
    done | awk -v format="$format" 'NR == 1 { base = $4 } { printf format, $1, $2, $3, $4, $5, $6, $8, sprintf("%.2f", $4 / base) }'
done
echo "(medians of $reps runs of $each s, or the slower of two)"
