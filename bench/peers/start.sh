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
