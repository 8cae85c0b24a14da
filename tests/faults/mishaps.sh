#!/usr/bin/env bash
# Tests what operators are told when something has gone wrong, and that the advice works.
(($# > 0)) || exec "$(dirname "$0")/../lib/side-by-side.sh" "$0" plain encrypted
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
cluster_dir=$tmp
replicas=3

# configure I [EXTRA_LUA]: writes the config of node I, which does not name its cluster.
configure() {
    cluster_ports[$1]=${cluster_ports[$1]:-$(free_port)}
    echo "return { data_dir = '$tmp/$1', address = '$(at "$1")', http = { address = '127.0.0.1:0' },
      storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
      policy = { interval_ms = 200, params = { repair = { replicas = $replicas } } }, ${2:-} }" >"$tmp/$1.lua"
}
at() { echo "127.0.0.1:${cluster_ports[$1]}"; }
# init_and_start I [OPTION...]
init_and_start() {
    run 0 "$f" init --config "$tmp/$1.lua" "${@:2}"
    cluster_start "$1" || die "node $1 did not start"
}
# http I PATH [CURL_OPTION...]
http() { curl --noproxy '*' -sS --max-time 20 "${@:3}" "http://$(sed 's/.*http on //' "$tmp/$1.ready")$2"; }
has_three_replicas() { "$f" region show 1 -o json | grep -c '"voter"' | grep -qx 3 && "$f" region check; }
all_metrics() { for i in 1 2 3; do http $i /metrics; done; }
names_store_1() { all_metrics | grep -c 'store="1"'; }
has_forgotten_store_1() { [ "$(names_store_1)" = 0 ]; }
tls() { echo "tls = { cert_file = '$1/node.crt', key_file = '$1/node.key', ca_file = '$1/ca.crt' },"; }

plain() {
    for i in 1 2 3; do configure $i; done
    init_and_start 1
    store_of=() # by node number; a replica that is added between two joins takes an id from the same counter
    for i in 2 3; do
        init_and_start $i --join "$(at 1)"
        store_of[i]=$(sed -n 's/^store //p' "$tmp/$i/IDENT")
    done
    FLOTILLA_ENDPOINT=$(at 1),$(at 2),$(at 3)
    export FLOTILLA_ENDPOINT
    until_does has_three_replicas
    run 0 "$f" kv put old 1

    case_of 'splits in a healthy cluster'
    for key in b c d e; do
        "$f" region split $key >/dev/null &
        split=$!
        while kill -0 $split 2>/dev/null; do
            run 0 "$f" region check
            run 1 grep -c '"alive":false' <(http 1 /api/regions)
            sleep 0.05
        done
        wait $split || failed "no split at $key"
    done

    case_of 'a drain that cannot end'
    run 0 "$f" store drain "${store_of[3]}"
    says 'the drain cannot end yet'
    until_says 'cannot leave a store that is being drained' http 2 /api/cluster
    run 0 "$f" store undrain "${store_of[3]}"

    case_of 'no majority'
    cluster_kill 2
    cluster_kill 3
    until_says 'flotilla help recover' http 1 /api/cluster
    run '1|4' "$f" store list
    errs 'flotilla help recover'
    says "$(at 3)  false"
    for i in 2 3; do cluster_start $i || die "node $i did not start again"; done
    until_does "$f" region check

    case_of 'a replaced disk'
    cluster_kill 1
    rm -r "$tmp/1"
    run 3 "$f" start --config "$tmp/1.lua"
    errs 'flotilla init --join HOST:PORT'
    init_and_start 1 # against the advice
    run 3 "$f" kv put new 2
    errs 'two different clusters'
    until_says 'Another cluster keeps calling' http 1 /api/cluster
    until_says 'flotilla_called_by_other_cluster 1' http 1 /metrics
    until_says 'flotilla_called_by_other_cluster 0' http 2 /metrics
    cluster_kill 1
    rm -r "$tmp/1"
    init_and_start 1 --join "$(at 2)"
    until_says 1 "$f" kv get old

    case_of 'a removed store in the metrics'
    until_says 'flotilla_pd_stores 4' all_metrics
    until_does "$f" store remove 1
    until_says 'flotilla_pd_stores 3' all_metrics
    until_does has_forgotten_store_1
    run 1 names_store_1

    case_of 'shrinking to one node'
    for i in 1 2 3; do
        cluster_kill $i
        replicas=1 configure $i
        cluster_start $i || die "node $i did not start again"
    done
    for i in 2 3; do until_does "$f" store drain "${store_of[i]}"; done
    for i in 2 3; do until_does "$f" store remove "${store_of[i]}"; done
    for i in 2 3; do cluster_kill $i; done
    until_does "$f" -e "$(at 1)" kv put alone 1
    cluster_stop || failed 'a node did not stop cleanly'

    case_of 'root and the store of another user'
    if ((EUID == 0)) && setpriv --reuid=nobody true 2>/dev/null; then
        cp "$f" "$tmp/program"
        chmod a+rx "$tmp" "$tmp/program" "$tmp/1.lua"
        run 2 timeout 20 setpriv --reuid=nobody "$tmp/program" start --config "$tmp/1.lua"
        errs 'sudo chown -R'
        chown -R nobody "$tmp/1"
        run 2 timeout 20 "$f" start --config "$tmp/1.lua"
        errs 'sudo -u nobody'
        run 0 find "$tmp/1" -user root
        is ''
        chown root "$tmp/1/db/CURRENT" # as after a start of an earlier version as root
        cluster_start 1 || failed 'root cannot start a store that it has run before'
        cluster_stop || failed 'the node did not stop cleanly'
    else
        echo 'SKIP: only root can act as another user'
    fi
}

encrypted() {
    case_of 'a replaced disk in a cluster that encrypts'
    for i in 4 5; do
        run 0 "$f" cert authority "$tmp/ca$i" --name cluster # clusters give their authorities the same name
        run 0 "$f" cert node "$tmp/ca$i" "$tmp/node$i"
    done
    for i in 4 5; do configure $i "$(tls "$tmp/node4")"; done
    init_and_start 4
    init_and_start 5 --join "$(at 4)"
    until_says "$(at 5)" "$f" -e "$(at 5)" store list
    cluster_kill 4
    rm -r "$tmp/4"
    configure 4 "$(tls "$tmp/node5")"
    init_and_start 4
    until_says 'Another cluster keeps calling' http 4 /api/cluster
    cluster_stop || failed 'a node did not stop cleanly'
}

declare -F "$1" >/dev/null || die "there is no part \"$1\""
"$1"
finish
