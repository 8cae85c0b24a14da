#!/usr/bin/env bash
# Compares clusters of Flotilla, etcd and Tarantool. Each has three nodes on this machine. The clusters run at the same
# time, but only one has load. `bench/run.sh cluster` calls this script.
#
#   REPS=1 KEYS=100000 SECONDS_EACH=10 SUSTAINED=60 VALUES="128 1024" LOADS="put:256 scan:16" bench/cluster.sh
#
# Measures LOADS, each an operation of loadgen and its callers, on KEYS keys of 16 bytes with values of VALUES bytes,
# on at most 4 connections. Then measures puts of new keys for SUSTAINED seconds (0 skips this). Flotilla and etcd
# acknowledge a put when a majority has synced it, Tarantool when its master has. Progress is printed to stderr; the
# results stay in build/release/bench-cluster.rows. The other systems, PEERS, are optional (make deps-bench).
# ETCD names another program than the etcd in PATH.
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
# shellcheck source=peers/start.sh
. "$(dirname "$0")/peers/start.sh"
need_program
bin=$(dirname "$flotilla")
[ -x "$bin/loadgen" ] || die "there is no $bin/loadgen: run make build-all first"
reps=${REPS:-1}
export KEYS=${KEYS:-100000}
each=${SECONDS_EACH:-10}
sustained=${SUSTAINED:-60}
read -ra values <<<"${VALUES:-128 1024}"
read -ra loads <<<"${LOADS:-put:1 put:256 get:1 get:256 scan:16 ycsb-a:64 ycsb-b:64 ycsb-c:64 ycsb-e:64}"
rows=$bin/../bench-${ROWS:-cluster}.rows
wanted=${PEERS:-etcd tarantool}
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
systems=(flotilla)
declare -A pids=() # for each system: the process ids of its servers, separated by commas
clean_up() {
    local one
    # shellcheck disable=SC2086 # several ids in one word
    for one in etcd tarantool; do [ -z "${pids[$one]:-}" ] || kill -9 ${pids[$one]//,/ } 2>/dev/null; done
    cluster_kill_all
    wait
    rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

flotilla_start() {
    # The policies run, but max_ops splits no region: on one machine there is no other CPU to move it to.
    cluster_run "$dir/flotilla" 3 "policy = { params = { split = { max_ops = 1e9 }, merge = { merges_max = 0 } } },"
    pids[flotilla]=$(IFS=,; echo "${cluster_pids[*]}")
    [[ ${loads[*]} = *@(txn|watch)* ]] || return 0
    # Namespace 2 is in one region. Namespace 3 has half of its keys in another.
    local tries
    for ((tries = 0; tries < 100; tries++)); do
        "$flotilla" namespace create one --mode txn >/dev/null 2>&1 && break
        sleep 0.2
    done
    { "$flotilla" namespace create two --mode txn && "$flotilla" region split -n two k000000000050000; } >/dev/null ||
        die "the namespaces for transactions could not be created"
}

# load SYSTEM OP BYTES CALLERS SECONDS: prints the result of the system's load generator. OP is one of loadgen's, new
# (puts, each with a new key) or fill (writes all keys once), or one of applications.sh.
load() {
    local connections=$(($4 < 4 ? $4 : 4)) op=(--op "$2")
    case $1 in
    flotilla)
        [ "$2" != new ] || op=(--op put --fresh)
        [ "$2" != txn ] || op=(--op txn --namespace 2)
        [ "$2" != txn-2 ] || op=(--op txn --namespace 3)
        [ "$2" != watch ] || op=(--op put --watchers 100 --namespace 2)
        [ "$2" != fill ] || op=(--op get) # loadgen writes all keys before it reads
        "$bin/loadgen" "${op[@]}" --value "$3" --callers "$4" --connections $connections --seconds "$5" --warm 0.5 \
            --keys "$KEYS" --pid "${pids[$1]}" --brief
        ;;
    etcd)
        etcdload -op "${2%-2}" -value "$3" -callers "$4" -connections $connections -seconds "$5" -keys "$KEYS"
        ;;
    tarantool)
        tarantool bench/peers/tarantoolload.lua "$tarantool_port" "$2" "$4" $connections "$5" "$3" "${pids[$1]}"
        ;;
    esac
}

# measure OP BYTES CALLERS SECONDS: prints a row for each system: its name, OP, BYTES, CALLERS, the result of load(),
# and the peak memory of all its servers in MiB.
measure() {
    local system one row
    echo "bench: $1, $2 bytes, $3 callers, $4 s each" >&2
    for system in "${systems[@]}"; do
        for one in ${pids[$system]//,/ }; do echo 5 2>/dev/null >"/proc/$one/clear_refs"; done # resets the peak memory
        row=$(load "$system" "$1" "$2" "$3" "$4") || die "the load on $system failed ($1, $2 bytes, $3 callers)"
        echo "bench: $system: ${row%% *} a second, ${row##* } us of CPU each" >&2
        echo "$system $1 $2 $3 $row $(for one in ${pids[$system]//,/ }; do cat "/proc/$one/status"; done |
            awk '/VmHWM/ { sum += $2 } END { printf "%.0f", sum / 1024 }')"
    done
}

flotilla_start
if [[ $wanted != *etcd* ]]; then
    :
elif build_etcdload; then
    # shellcheck disable=SC2119 # without TLS
    etcd_start || die "etcd does not answer"
    systems+=(etcd)
else
    echo "bench: etcd or Go is not installed (make deps-bench): measured without etcd"
fi
if [[ $wanted != *tarantool* ]]; then
    :
elif command -v tarantool >/dev/null; then
    tarantool_start || die "Tarantool does not answer"
    systems+=(tarantool)
else
    echo "bench: Tarantool is not installed (make deps-bench): measured without it"
fi

for size in "${values[@]}"; do
    for system in "${systems[@]}"; do
        echo "bench: $KEYS keys with values of $size bytes are written to $system" >&2
        load "$system" fill "$size" 128 1 >/dev/null || die "$system could not be filled"
    done
    for one in "${loads[@]}"; do
        for ((rep = 0; rep < reps; rep++)); do measure "${one%:*}" "$size" "${one#*:}" "$each"; done
    done
done >"$rows"
[ "$sustained" -eq 0 ] || measure new 128 256 "$sustained" >>"$rows"
awk -f bench/peers/table.awk "$rows"
[ "$sustained" -eq 0 ] || of_new=" new: one run of $sustained s;"
echo "(medians of $reps runs of $each s, or the slower of two runs;${of_new:-} CPU and memory are of all three servers)"
