#!/usr/bin/env bash
# Measures what encryption costs. Without arguments it runs all three parts:
#
#   node      one node gets the same load alternately without and with TLS; prints the medians
#   cluster   the same for puts on two clusters of three nodes: one plain, one with TLS between nodes and to clients
#   storm     new clients connect to the PD leader of three nodes with TLS; fails if that causes an election
#
#   REPS=5 SECONDS_EACH=1 STORM_RATE=1000 STORM_SECONDS=10 bench/tls.sh [PART...]
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
need_program
loadgen=$(dirname "$flotilla")/loadgen handshakes=$(dirname "$flotilla")/handshakes
for program in "$loadgen" "$handshakes"; do
    [ -x "$program" ] || die "there is no $program: run make build-all first"
done
parts=${*:-node cluster storm}
for part in $parts; do
    [[ $part =~ ^(node|cluster|storm)$ ]] || die "there is no part \"$part\": write node, cluster or storm"
done
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
clean_up() {
    node_kill
    cluster_kill_all
    rm -rf "$tmp"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# measure OP BYTES [OPTION...]: prints operations per second, and the nodes' CPU time per operation in us
measure() {
    "$loadgen" --op "$1" --value "$2" --callers 256 --connections 4 --keys 20000 --seconds "${SECONDS_EACH:-1}" \
        --brief "${@:3}" | awk '{ print $1, $5 }'
}

# Reads lines with two results of measure(): without TLS, then with TLS. Prints medians: the operations per second
# without and with TLS, their ratio, and the CPU times without and with TLS.
medians() {
    awk '
        function median(column, i, j, swap) {
            for (i = 1; i <= NR; i++)
                for (j = i; j > 1 && value[column, j] < value[column, j - 1]; j--) {
                    swap = value[column, j]; value[column, j] = value[column, j - 1]; value[column, j - 1] = swap
                }
            return value[column, int((NR + 1) / 2)]
        }
        { for (i = 1; i <= 4; i++) value[i, NR] = $i; value[5, NR] = $3 / $1 }
        END { printf "%9d %9d %6.2f %9.1f %9.1f\n", median(1), median(3), median(5), median(2), median(4) }'
}

heading() { printf '\n%s\n%-4s %5s %9s %9s %6s %9s %9s\n' "$1" '' bytes plain/s TLS/s ratio 'CPU us' 'with TLS'; }
# row OP BYTES: prints a row of the table for the lines that medians() reads
row() { printf '%-4s %5s %s\n' "$1" "$2" "$(medians)"; }

part_node() {
    node_new "$tmp/store" "$plain $tls" && node_start || die 'the node did not start'
    heading 'one node'
    for op in put get; do
        for bytes in 128 1024; do
            for ((rep = 0; rep < ${REPS:-5}; rep++)); do
                echo "$(measure $op $bytes --pid "$pid") $(measure $op $bytes --pid "$pid" --certs "$tmp/user")"
            done | row $op $bytes
        done
    done
    node_kill
}

# on_new_cluster OPTIONS COMMAND...: runs the command while a new cluster of three nodes with these options runs
on_new_cluster() {
    cluster_run "$tmp/cluster" 3 "$1"
    "${@:2}"
    local code=$?
    cluster_kill_all
    rm -rf "$tmp/cluster"
    return $code
}

measure_puts() { measure put "$@" --pid "${cluster_pids[1]},${cluster_pids[2]},${cluster_pids[3]}"; }

# Only one cluster runs at a time, so that the compactions of the other one take no CPU time from it.
part_cluster() {
    heading 'three nodes'
    for bytes in 128 1024; do
        for ((rep = 0; rep < ${REPS:-5}; rep++)); do
            on_new_cluster "$plain" measure_puts $bytes
            on_new_cluster "$plain $tls" measure_puts $bytes --certs "$tmp/user"
        done >"$tmp/results"
        paste - - <"$tmp/results" | row put $bytes
    done
}

# Prints how many elections the three nodes have won in total.
elections() {
    local i
    for i in 1 2 3; do
        curl --noproxy '*' -fsS "http://$(sed -n 's/.*http on //p' "$cluster_dir/$i.ready")/metrics"
    done | awk '$1 == "flotilla_elections_total" { sum += $2; nodes++ } END { print sum; exit nodes != 3 }'
}

# start_clients ADDRESS PER_SECOND SECONDS: runs several `handshakes` processes. Prints the sums of their counts, and
# their highest p50 and p99. Each process starts at most 150 clients a second. At a higher rate it could reach its limit
# of 900 clients at a time, because a client may wait for 5 s.
start_clients() {
    local i processes=$((($2 + 149) / 150))
    for ((i = 0; i < processes; i++)); do "$handshakes" "$1" "$tmp/user" $((($2 + i) / processes)) "$3" & done |
        awk '{ started += $1; served += $2; failed += $5; if ($3 > p50) p50 = $3; if ($4 > p99) p99 = $4 }
             END { print started, served, p50 + 0, p99 + 0, failed }'
}

# The cluster has only region 1, so the node that leads a region is the PD leader.
storm() {
    local rate=${STORM_RATE:-1000} seconds=${STORM_SECONDS:-10} leader address before after started served p50 p99 failed
    sleep 2 # the metrics are updated periodically: waits until they include the first election
    leader=$(cluster_leader) && before=$(elections) || die 'the cluster does not answer'
    address=$cluster_host:${cluster_ports[leader]}
    printf '\n%s new clients/s for %s s at the PD leader of three nodes\n' "$rate" "$seconds"
    # Prints the key exchange, because the result depends on it: P-384 costs far more than X25519. The machine's
    # openssl.cnf chooses it.
    openssl s_client -connect "$address" -brief </dev/null 2>&1 | sed -n 's/^.* Temp Key:/key exchange:/p'
    read -r started served p50 p99 failed < <(start_clients "$address" "$rate" "$seconds")
    sleep 2 # waits until the metrics would include an election at the end of the storm
    after=$(elections) || die 'the cluster does not answer after the storm'
    echo "started $started/s, served $served/s, p50 $p50 ms, p99 $p99 ms, failed $failed"
    echo "elections: $before before, $after after; PD leader: node $leader before, node $(cluster_leader) after"
    [ "$before" = "$after" ] || die 'there was an election during the storm'
    [ "${served:-0}" != 0 ] || die 'no client was served: the machine is too busy for this rate'
}

part_storm() { on_new_cluster "$plain $tls" storm; }

for what in authority "node $tmp/node" "user $tmp/user"; do
    # shellcheck disable=SC2086 # two words: what to make, and where
    set -- $what
    "$flotilla" cert "$1" "$tmp/authority" "${@:2}" >/dev/null || die "no certificate for the $1"
done
# options of the nodes
plain='storage = { ballast_bytes = 0 },'
tls="tls = { cert_file = '$tmp/node/node.crt', key_file = '$tmp/node/node.key', ca_file = '$tmp/node/ca.crt' },"
for part in $parts; do "part_$part"; done
