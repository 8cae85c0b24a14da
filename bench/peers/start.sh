# Starts peers with three nodes each, in $dir. Their process ids go into pids[NAME], separated by commas; the caller
# kills them. Source it after scripts/lib.sh.
# shellcheck shell=bash disable=SC2034,SC2154 # the variables of the caller

# Debian 12 has old peers. ETCD and REDIS_SERVER name other programs; bench/README.md says where to get them.
etcd=${ETCD:-etcd} redis_server=${REDIS_SERVER:-redis-server}
for variable in ETCD REDIS_SERVER; do
    [ -z "${!variable:-}" ] || "${!variable}" --version >/dev/null || die "$variable must name the peer's program, not \"${!variable}\""
done

# say_version PROGRAM
say_version() { echo "bench: the peer is $("$1" --version | sed -n '1s/ sha=.*//; 1p')" >&2; }

# Fails if etcd or Go is not installed.
build_etcdload() {
    command -v "$etcd" >/dev/null && command -v go >/dev/null &&
        GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$(realpath "$bin/..")/gocache \
            go build -o "$dir/etcdload" bench/peers/etcdload.go 2>"$dir/go.log"
}

etcdload() { "$dir/etcdload" -endpoints "$etcd_endpoints" -pid "${pids[etcd]}" -certs "$etcd_user_certs" "$@"; }

# etcd_start [NODE_CERTS USER_CERTS]: starts three members with the default durability: a majority syncs every write.
# With the two folders of `flotilla cert`, all connections have TLS and a certificate at both ends.
etcd_start() {
    local i peers='' ports=() peer_ports=() tls=() host=http${1:+s}://127.0.0.1
    etcd_endpoints='' etcd_user_certs=${2:-}
    say_version "$etcd"
    for i in ${1:+-- --peer-}; do
        tls+=("${i}cert-file=$1/node.crt" "${i}key-file=$1/node.key" "${i}trusted-ca-file=$1/ca.crt" "${i}client-cert-auth")
    done
    for i in 0 1 2; do
        ports[i]=$(free_port) && peer_ports[i]=$(free_port) || return 1
        peers+=${peers:+,}n$i=$host:${peer_ports[i]}
        etcd_endpoints+=${etcd_endpoints:+,}$host:${ports[i]}
    done
    for i in 0 1 2; do
        "$etcd" --name "n$i" --data-dir "$dir/etcd$i" --initial-cluster "$peers" --initial-cluster-state new \
            --listen-client-urls "$host:${ports[i]}" --advertise-client-urls "$host:${ports[i]}" \
            --listen-peer-urls "$host:${peer_ports[i]}" --initial-advertise-peer-urls "$host:${peer_ports[i]}" \
            --quota-backend-bytes 8589934592 --log-level error --logger zap "${tls[@]}" >"$dir/etcd$i.log" 2>&1 &
        pids[etcd]+=${pids[etcd]:+,}$!
    done
    for ((i = 0; i < 100; i++)); do
        etcdload -op fill -keys 1 -callers 1 2>"$dir/etcdload.log" && return 0
        sleep 0.2
    done
    tail -1 "$dir/etcdload.log" >&2
    return 1
}

# Starts a master and two replicas.
tarantool_start() {
    local i tries port master=''
    for i in 1 2 3; do
        port=$(free_port) || return 1
        : >"$dir/tarantool$i.log"
        tarantool bench/peers/tarantoolnode.lua "$i" "$dir/tarantool$i" "$port" ${master:+"$master"} >"$dir/tarantool$i.log" 2>&1 &
        pids[tarantool]+=${pids[tarantool]:+,}$!
        for ((tries = 0; tries < 200; tries++)); do
            grep -qx ready "$dir/tarantool$i.log" && break
            sleep 0.1
        done
        [ $tries -lt 200 ] || { tail -3 "$dir/tarantool$i.log" >&2; return 1; }
        master=${master:-$port}
    done
    tarantool_port=$master
}

# redis_start [SERVERS]: starts a master and two replicas, or fewer. All sync their append-only file before they answer.
redis_start() {
    local i tries port master='' ready='eady to accept connections'
    say_version "$redis_server"
    for ((i = 1; i <= ${1:-3}; i++)); do
        port=$(free_port) && mkdir "$dir/redis$i" || return 1
        : >"$dir/redis$i.log"
        "$redis_server" --port "$port" --bind 127.0.0.1 --dir "$dir/redis$i" --appendonly yes --appendfsync always --save '' \
            --repl-diskless-sync-delay 0 ${master:+--replicaof 127.0.0.1 "$master"} >"$dir/redis$i.log" 2>&1 &
        pids[redis]+=${pids[redis]:+,}$!
        for ((tries = 0; tries < 200; tries++)); do
            grep -q "$ready" "$dir/redis$i.log" && break
            sleep 0.1
        done
        [ $tries -lt 200 ] || { tail -3 "$dir/redis$i.log" >&2; return 1; }
        master=${master:-$port} ready='Background AOF rewrite finished successfully' # before that, a replica syncs nothing
    done
    redis_port=$master
}
