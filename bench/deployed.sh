#!/usr/bin/env bash
# Measures Flotilla as it is deployed: three nodes with TLS, exactly-once writes in a txn namespace, 256 regions, and
# reads that trust no clock. Compares it with the last release in the same setting, and with etcd.
#
#   bench/deployed.sh [keys|large|contention]...      default: all
#
#   keys         puts, gets and transactions at full load; one caller; 300 requests a second
#   large        puts and gets of more rows than the nodes can cache
#   contention   transactions on the same 50 keys, in one region and in four, for ten seconds each
#
# The clusters run at the same time, and get each load in turn, TURNS (5) times for SECONDS_EACH (2). ROWS is a regular
# expression that selects rows. RELEASED names the other program; without it, the last release is built once.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=clusters.sh
. bench/clusters.sh
# shellcheck source=splits.sh
. bench/splits.sh
# shellcheck source=usage.sh
. bench/usage.sh
# shellcheck source=peers/start.sh
. bench/peers/start.sh
need_program
current=$flotilla released=${RELEASED:-} bin=$(dirname "$flotilla")
[ -x "$bin/loadgen" ] || die "$bin lacks the benchmarks: run make build-all first"
parts=(keys large contention)
for part; do [[ " ${parts[*]} " = *" $part "* ]] || die "unknown part \"$part\" (${parts[*]})"; done
[ $# = 0 ] || parts=("$@")
[ -n "$released" ] || build_released "$(last_release)"
each=${SECONDS_EACH:-2} dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
declare -A program=([released]=$released [current]=$current) pids=()
export FLOTILLA_CERTS=$dir/user

kill_all() {
    # shellcheck disable=SC2086 # several ids in one word
    [ -z "${pids[etcd]:-}" ] || { kill -9 ${pids[etcd]//,/ } && wait ${pids[etcd]//,/ }; } 2>/dev/null
    pids=()
    kill_clusters
}
trap 'kill_all; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# ---- Clusters ----

make_certificates() {
    "$current" cert authority "$dir/ca" && "$current" cert node "$dir/ca" "$dir/node" --hosts 127.0.0.1 &&
        "$current" cert user "$dir/ca" "$FLOTILLA_CERTS"
}

both() { on released "$@" && on current "$@"; }
admin() { retry "$flotilla" "$@"; }

# start_clusters MEMORY: the namespace app gets the id 2.
start_clusters() {
    local name
    systems=(released current)
    for name in "${systems[@]}"; do
        start_cluster "$name" "${program[$name]}" "$dir/$name" 3 "$fixed_regions
  memory_bytes = '$1', storage = { ballast_bytes = 0 }, region = { lease_reads = false },
  tls = { cert_file = '$dir/node/node.crt', key_file = '$dir/node/node.key', ca_file = '$dir/node/ca.crt' },"
    done
    both admin namespace create app --mode txn
    started=$SECONDS
}

# A store gives its followers no hints in its first two minutes.
wait_for_hints() { sleep $((SECONDS < started + 125 ? started + 125 - SECONDS : 0)); }

# ---- Loads: each prints what loadgen --brief does ----

# load OP CALLERS [OPTION]...
load() {
    "$bin/loadgen" --op "$1" --callers "$2" --connections $(($2 < 4 ? $2 : 4)) --keys "$keys" --namespace 2 --once --brief \
        --certs "$FLOTILLA_CERTS" --pid "$(IFS=,; echo "${cluster_pids[*]}")" --seconds "$each" --warm 0.5 "${@:3}"
}

# Makes the regions, writes all keys, and warms up the caches and the log.
fill() {
    split_into 256 app
    load get 256 >/dev/null && load put 256 >/dev/null && wait_until_idle 1
}

# turn_of SYSTEM OP CALLERS [OPTION]...: waits for the work that a load leaves behind, which would slow the next turn.
turn_of() {
    if [ "$1" = etcd ]; then
        etcdload -op "$2" -callers "$3" -connections $(($3 < 4 ? $3 : 4)) -keys "$keys" -seconds "$each"
    else
        on "$1" load "${@:2}" --no-fill && { [ "$2" = get ] || on "$1" wait_until_idle 1; }
    fi
}

# row NAME CPU_GOAL RATE_GOAL OP CALLERS [OPTION]...: the goals are ratios to the release and to etcd; - is none.
# etcd takes no turn in a row with options.
row() {
    local turn system result
    [[ $1 =~ ${ROWS:-.} ]] || return 0
    echo "bench: $1" >&2
    for ((turn = 0; turn < ${TURNS:-5}; turn++)); do
        for system in "${systems[@]}"; do
            [[ $system != etcd || $# = 5 ]] || continue
            result=$(turn_of "$system" "${@:4}") || die "the load has failed: $1, $system"
            printf '%s\t' "$1" "$2" "$3" "$system" >>"$dir/turns"
            echo "${result// /$'\t'}" >>"$dir/turns"
        done
        systems=("${systems[@]:1}" "${systems[0]}")
    done
}

# ---- Parts ----

keys_part() {
    local keys=256000
    start_clusters 2GiB
    both fill || die 'the keys were not written'
    if build_etcdload; then
        etcd_start "$dir/node" "$FLOTILLA_CERTS" || die 'etcd does not answer'
        etcdload -op fill -callers 256 -keys $keys || die 'the keys were not written'
        systems+=(etcd)
    else
        echo 'bench: etcd or Go is not installed (make deps-bench): measured without etcd' >&2
    fi
    row get 0.6 6 get 256
    row 'get, 1 caller' - - get 1
    row 'get, 300 a second' 0.3 - get 16 --rate 300 --warm 6
    wait_for_hints
    row put 0.7 4 put 256
    row 'put, 1 caller' - - put 1
    row 'put, 300 a second' - - put 16 --rate 300
    row 'transaction, two regions' 0.55 2 txn 256
}

large_part() {
    local keys=2000000
    start_clusters 256MiB
    both fill || die 'the keys were not written'
    row 'get, beyond the cache' - - get 256
    wait_for_hints
    row 'put, beyond the cache' 0.55 - put 256
}

contend() {
    FLOTILLA_LIBRARY=$bin/../lib/libflotilla.so PYTHONPATH=client/python PYTHONDONTWRITEBYTECODE=1 \
        /usr/bin/python3 bench/programs/contention.py "$1" 10
}

split_in_four() {
    admin namespace create four --mode txn && split_for 1 four k12 && split_for 2 four k25 && split_for 3 four k37
}

contention_part() {
    local system one four
    start_clusters 2GiB
    both split_in_four
    for system in "${systems[@]}"; do
        one=$(on "$system" contend app) || die "the load has failed: one region, $system"
        four=$(on "$system" contend four) || die "the load has failed: four regions, $system"
        echo "$system $one $four" >>"$dir/contention"
    done
}

make_certificates >/dev/null || die 'the certificates were not made'
for part in "${parts[@]}"; do
    "${part}_part"
    kill_all
    [ ! -e "$dir/turns" ] || awk -f bench/deployed.awk "$dir/turns"
    rm -f "$dir/turns"
done
[ ! -e "$dir/contention" ] || awk '
    BEGIN { printf "\n%-10s %10s %10s %6s %7s %15s\n", "commits/s", "1 region", "4 regions", "ratio", "failed", "slowest client" }
    {
        missed = $5 < $2 / 3 || $3 + $6 > 0
        printf "%-10s %10d %10d %6.2f %7d %15d%s\n", $1, $2, $5, $5 / $2, $3 + $6, $7,
            $1 == "current" ? "   at least a third, and no failure" (missed ? ": MISSED" : "") : ""
    }' "$dir/contention"
