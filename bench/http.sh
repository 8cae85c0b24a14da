#!/usr/bin/env bash
# Measures what many HTTP connections and watches cost a node. Without arguments it runs all parts:
#
#   node      one node with the default http.head_bytes_max
#   small     the same with 8 KiB
#   follower  that, on a node of three that does not lead the keys
#   tls       that, on one node over HTTPS; by default with 4,000 connections, because each needs three descriptors
#
#   CONNECTIONS=10000 bench/http.sh [PART...]
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
need_program
load=$(dirname "$0")/programs/http_load.py
ulimit -n "$(ulimit -Hn)"
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'cluster_kill_all; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM
(($# > 0)) || set -- node small follower tls

for part; do
    count=${CONNECTIONS:-10000} nodes=1 head=8KiB certs=() options="memory_bytes = '1GiB', storage = { ballast_bytes = 0 },"
    case $part in
    node) head=32KiB ;;
    small) ;;
    follower) nodes=3 ;;
    tls)
        { "$flotilla" cert authority "$tmp/ca" && "$flotilla" cert node "$tmp/ca" "$tmp/store" --hosts 127.0.0.1 &&
            "$flotilla" cert user "$tmp/ca" "$tmp/anna"; } >/dev/null || die 'there are no certificates'
        options+="tls = { cert_file = '$tmp/store/node.crt', key_file = '$tmp/store/node.key', ca_file = '$tmp/store/ca.crt' },"
        certs=("$tmp/anna") count=${CONNECTIONS:-4000}
        ;;
    *) die "there is no part \"$part\": write node, small, follower or tls" ;;
    esac
    cluster_new "$tmp/$part" $nodes "$options" || die 'init failed'
    for ((i = 1; i <= nodes; i++)); do
        sed -i "s/http = {/& data_api = true, idle_s = '1h', head_bytes_max = '$head', connections_max = $((count + 10)), watches_max = $count,/" \
            "$tmp/$part/$i.lua"
        cluster_start $i || die "node $i did not start"
    done
    { leader=$(cluster_leader) && "$flotilla" namespace create app --mode txn >/dev/null; } || die 'there is no namespace'
    i=$((leader % nodes + 1))
    echo "$part: $count connections, head_bytes_max $head"
    python3 "$load" "$(sed 's/.*http on .*://' "$tmp/$part/$i.ready")" "${cluster_pids[i]}" "$count" "${certs[@]}" || exit 1
    cluster_stop || die 'a node did not stop cleanly'
done
