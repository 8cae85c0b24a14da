#!/usr/bin/env bash
# Measures procedures on three nodes, and compares the results with their goals. bench/README.md has the method.
#
#   bench/procedures.sh [hot|transfer|queue|endless]...      default: all, in about five minutes
#
# REPS (3) runs of SECONDS_EACH (1.5) for each row. CALLERS ("1 16 64 256"; for transfers "1 256"). SYSTEMS: the rows of
# the part hot. POPS (1000000): the age of the old queue. PROFILE=FILE: perf records the nodes during each run of a
# procedure, and FILE keeps the last. The rows of all runs stay in build/release/bench-procedures.rows.
#
#   REPS=1 CALLERS=256 SYSTEMS='put procedure' bench/procedures.sh hot
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=clusters.sh
. bench/clusters.sh
# shellcheck source=peers/start.sh
. bench/peers/start.sh
need_program
bin=$(dirname "$flotilla")
[[ -x $bin/loadgen && -x $bin/callgen ]] || die "$bin lacks the benchmarks: run make build-all first"
reps=${REPS:-3} each=${SECONDS_EACH:-1.5} warm=0.3 rows=$bin/../bench-procedures.rows
parts=("$@")
[ ${#parts[@]} -gt 0 ] || parts=(hot transfer queue endless)
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
declare -A pids=() # of peers, and of loads in the background
# The policies do not run, so regions and their leaders stay where a part has put them.
config='policy = { interval_ms = 0 }, storage = { ballast_bytes = 0 },'

stop_all() {
    local one
    # shellcheck disable=SC2048 # several ids in one word
    for one in ${pids[*]//,/ }; do
        kill -9 "$one"
        wait "$one"
    done 2>/dev/null
    pids=()
    kill_clusters
}
trap 'stop_all; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# start_with_app NAMESPACE...: starts a cluster in which each of these namespaces begins a region, and has bench/app.
# Store 1 leads all regions.
start_with_app() {
    local name
    start_cluster current "$flotilla" "$dir/current" 3 "$config"
    retry lead 1 default a
    for name; do
        retry "$flotilla" namespace create "$name" --mode txn
        split_for 1 "$name" a
        retry "$flotilla" app push bench/app -n "$name"
        retry "$bin/callgen" --namespace "$name" --count 1 increment "$FLOTILLA_ENDPOINT"
    done
}

servers() { (IFS=,; echo "${cluster_pids[*]}"); }

# The functions loadgen and callgen take CALLERS, and further arguments of these programs.
loadgen() {
    "$bin/loadgen" --endpoint "$FLOTILLA_ENDPOINT" --callers "$1" --connections $(($1 < 4 ? $1 : 4)) --seconds "$each" \
        --warm $warm --pid "$(servers)" --brief "${@:2}"
}
callgen() { "$bin/callgen" --callers "$1" --connections $(($1 < 4 ? $1 : 4)) --seconds "$each" --warm $warm "${@:2}"; }

# call CALLERS NAMESPACE LOAD [OPTION]...
call() {
    local perf=()
    [[ -z ${PROFILE:-} || $3 = *-txn ]] || perf=(perf record -q -e cpu-clock -F 1999 --call-graph fp -p "$(servers)" -o "$PROFILE" --)
    "${perf[@]}" "$bin/callgen" --callers "$1" --connections $(($1 < 4 ? $1 : 4)) --seconds "$each" --warm $warm \
        --pid "$(servers)" --namespace "$2" "${@:4}" "$3" "$FLOTILLA_ENDPOINT"
}

# measure PART ROW FUNCTION CALLERS ARGUMENT...: adds a run to the rows.
measure() {
    local result
    result=$("${@:3}") || die "the load has failed: $1, $2"
    echo "$1 $2 $4 $result" | tee -a "$rows" | sed 's/^/bench: /' >&2
}

# has PEER PROGRAM: starts the peer if the part hot has a row of it.
has() {
    [[ ${systems[*]} = *$1* ]] || return 1
    command -v "$2" >/dev/null || { echo "bench: $2 is not installed (make deps-bench): measured without it"; return 1; }
    "$1_start" || die "$2 does not answer"
}

hot_part() {
    local callers rep system peer systems
    local -A port=()
    read -ra systems <<<"${SYSTEMS:-put procedure tarantool redis tarantool-async redis-async}"
    start_with_app hot
    ! has tarantool tarantool || port[tarantool]=$tarantool_port
    ! has redis "$redis_server" || port[redis]=$redis_port
    for callers in ${CALLERS:-1 16 64 256}; do
        for ((rep = 0; rep < reps; rep++)); do
            for system in "${systems[@]}"; do
                peer=${system%-async}
                case $peer in
                put) measure hot put loadgen "$callers" --op put ;;
                procedure) measure hot procedure call "$callers" hot increment ;;
                tarantool | redis)
                    [ -z "${port[$peer]:-}" ] ||
                        measure hot "$system" callgen "$callers" --pid "${pids[$peer]}" "$system" "127.0.0.1:${port[$peer]}"
                    ;;
                *) die "unknown system \"$system\" (put, procedure, tarantool, redis, tarantool-async, redis-async)" ;;
                esac
            done
        done
    done
}

transfer_part() {
    local callers rep
    start_with_app bank blind # their ids are 2 and 3
    split_for 2 bank account/050000
    split_for 2 blind k000000000050000
    for callers in ${CALLERS:-1 256}; do
        for ((rep = 0; rep < reps; rep++)); do
            measure transfer procedure call "$callers" bank transfer
            measure transfer transaction call "$callers" bank transfer-txn
            measure transfer without-reads loadgen "$callers" --op txn --namespace 3
        done
    done
}

queue_part() {
    local name rep measured=250 # as many as one call of push appends, or of turn pops
    start_with_app young old
    for name in young old; do call 1 $name push --count $((reps + 1)) >/dev/null || die 'the queue was not filled'; done
    call 1 young pop --count 10 >/dev/null || die 'a pop has failed'
    measure queue aging call 4 old turn --count $(((${POPS:-1000000} + measured - 1) / measured))
    for ((rep = 0; rep < reps; rep++)); do
        for name in young old; do measure queue $name call 1 $name pop --count $measured; done
    done
}

# measure_others SUFFIX: both regions have the leader of the endless procedure's region.
measure_others() {
    measure endless "put-$1" loadgen 64 --op put --rate 1000
    measure endless "get-$1" loadgen 64 --op get --rate 1000 --keys 1000
    measure endless "call-$1" call 1 other increment
}

endless_part() {
    local rep
    start_with_app other endless
    for ((rep = 0; rep < reps; rep++)); do
        measure_others alone
        "$bin/callgen" --callers 16 --connections 4 --seconds 600 --namespace endless endless "$FLOTILLA_ENDPOINT" &
        pids[endless]=$!
        measure_others beside
        kill "${pids[endless]}" || die 'the calls of the endless procedure have failed'
        wait "${pids[endless]}"
        unset 'pids[endless]'
        PROFILE='' call 1 endless increment --count 1 >/dev/null || die 'the endless calls do not end'
    done
}

for part in "${parts[@]}"; do
    declare -F "${part}_part" >/dev/null || die "unknown part \"$part\" (hot, transfer, queue, endless)"
done
: >"$rows"
for part in "${parts[@]}"; do
    "${part}_part"
    stop_all
done
awk -f bench/procedures.awk "$rows"
echo "(medians of $reps runs of $each s, or the slower of two; CPU is of all three servers)"
