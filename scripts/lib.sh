# Functions with which the other scripts start and stop nodes and clusters, on free ports. Source this file.
#
#   node_new DIR [EXTRA_LUA]   writes DIR/node.lua and initialises DIR/data; EXTRA_LUA is added to the config table
#   node_start                 starts the node and waits until it is ready; sets $pid and $endpoint
#   node_kill                  kill -9, and waits
#   node_stop                  SIGTERM, and waits; returns the node's exit code
#
#   cluster_new DIR N [EXTRA]  writes DIR/1.lua ... DIR/N.lua of a new cluster and initialises DIR/1 ... DIR/N
#   cluster_join DIR I [EXTRA] writes DIR/I.lua of a node that joins the running cluster, and initialises DIR/I
#   cluster_start I            starts node I and waits until it is ready
#   cluster_run DIR N [EXTRA]  creates and starts a cluster of N nodes, and waits for a leader; exits if that fails
#   cluster_gateway I [EXTRA]  starts a gateway of the running cluster as node I; exits if that fails
#   cluster_leader             prints the number of the first node that leads a region; waits up to 30 s for one
#   cluster_kill I             kill -9, and waits
#   cluster_stop               SIGTERM to all nodes, and waits; fails if one of them does not exit with 0
#
# These functions end only processes that they have started, by their ids.
project_root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
flotilla=${FLOTILLA:-$project_root/build/release/bin/flotilla}
pid='' endpoint='' node_dir=''

die() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}

need_program() {
    [ -x "$flotilla" ] || die "there is no $flotilla: run make build first (or set FLOTILLA)"
}

# Prints the newest cluster version of today's program.
storage_version() { grep -oP ' STORAGE_VERSION = \K[0-9]+' "$project_root/runtime/storage/store/store.h"; }

# The releases of releases.txt, such as 0.1. commit_of also accepts a commit, and prints it unchanged.
all_releases() { awk '/^[0-9]/ { print $1 }' "$project_root/releases.txt"; }
last_release() { all_releases | tail -1; }
commit_of() { awk -v name="$1" '$1 == name "" { name = $2 } END { print name }' "$project_root/releases.txt"; }
has_release() { git -C "$project_root" cat-file -e "$(commit_of "$1")" 2>/dev/null; }

# build_released [RELEASE]: sets $released to the program of a release, by default the first. Builds it from the
# project's history, once.
build_released() {
    local commit root=$project_root tree
    commit=$(commit_of "${1:-0.1}")
    tree=$root/build/released-$commit
    released=$tree/build/release/bin/flotilla
    [ -x "$released" ] && return
    has_release "$commit" || {
        echo "SKIP: commit $commit is not in this clone's history"
        exit 77
    }
    rm -rf "$tree"
    git clone -q "$root" "$tree" && git -C "$tree" checkout -q "$commit" || die 'no copy of the released version'
    # Today's compiler has warnings that would stop an old release.
    (cd "$tree" && CFLAGS=-w cmake --preset release && cmake --build --preset release -j"$(nproc)" --target flotilla) \
        >"$tree.log" 2>&1 || die "the released version does not build: see $tree.log"
}

node_new() {
    node_dir=$1
    mkdir -p "$node_dir"
    cat >"$node_dir/node.lua" <<LUA
return {
  data_dir = '$node_dir/data',
  address = '127.0.0.1:0',
  http = { address = '127.0.0.1:0' },
  ${2:-}
}
LUA
    "$flotilla" init --config "$node_dir/node.lua" >"$node_dir/init.log" 2>&1 || {
        cat "$node_dir/init.log" >&2
        return 1
    }
}

# shellcheck disable=SC2120 # the options are optional
node_start() {
    : >"$node_dir/ready"
    "$flotilla" start --config "$node_dir/node.lua" "$@" >"$node_dir/ready" 2>>"$node_dir/log" &
    pid=$!
    local tries
    for ((tries = 0; tries < 1200; tries++)); do
        if grep -q '^ready' "$node_dir/ready"; then
            endpoint=$(sed -n 's/^ready.* listening on \([^ ,]*\).*/\1/p' "$node_dir/ready" | head -1)
            export FLOTILLA_ENDPOINT=$endpoint
            return 0
        fi
        if ! kill -0 "$pid" 2>/dev/null; then
            wait "$pid"
            local code=$?
            pid=''
            tail -5 "$node_dir/log" >&2
            return $((code == 0 ? 1 : code)) # a node that ends before it is ready has not started
        fi
        sleep 0.05
    done
    echo "$(basename "$0"): the node is not ready after 60 s" >&2
    return 1
}

node_kill() {
    [ -n "$pid" ] || return 0
    kill -9 "$pid" 2>/dev/null
    wait "$pid" 2>/dev/null
    pid=''
}

node_stop() {
    [ -n "$pid" ] || return 0
    kill -TERM "$pid" 2>/dev/null
    wait "$pid"
    local code=$?
    pid=''
    return $code
}

# ---- Clusters ----
cluster_dir='' cluster_ports=() cluster_pids=()
cluster_host=127.0.0.1 # the address of all nodes

# Prints a free port. Looks in the kernel's list of used ports instead of trying to connect, because a connection would
# disturb the program that listens there.
free_port() {
    local port
    for port in $(shuf -n 50 -i 20000-30000); do
        [[ " ${cluster_ports[*]} " != *" $port "* ]] || continue # given to a node that may not run yet
        if ! grep -qs ":$(printf %04X "$port") " /proc/net/tcp /proc/net/tcp6; then
            echo "$port"
            return 0
        fi
    done
    return 1
}

# free_ports COUNT: prints the first of so many free ports in a row, for the stores of a machine.
free_ports() {
    local tries first port
    for ((tries = 0; tries < 50; tries++)); do
        first=$(free_port) || return 1
        for ((port = first + 1; port < first + $1; port++)); do
            ! grep -qs ":$(printf %04X "$port") " /proc/net/tcp /proc/net/tcp6 || continue 2
        done
        echo "$first"
        return 0
    done
    return 1
}

cluster_new() {
    local dir=$1 count=$2 extra=${3:-} i stores='' id
    cluster_dir=$dir
    mkdir -p "$dir"
    id=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
    for ((i = 1; i <= count; i++)); do
        cluster_ports[i]=$(free_port) || return 1
        stores+="{ id = $i, address = '$cluster_host:${cluster_ports[i]}' }, "
    done
    FLOTILLA_ENDPOINT=
    for ((i = 1; i <= count; i++)); do
        cat >"$dir/$i.lua" <<LUA
return {
  data_dir = '$dir/$i',
  address = '$cluster_host:${cluster_ports[i]}',
  http = { address = '127.0.0.1:0' },
  init = { store_id = $i, cluster_id = '$id' },
  cluster = { stores = { $stores } },
  $extra
}
LUA
        "$flotilla" init --config "$dir/$i.lua" >"$dir/$i.init" 2>&1 || {
            cat "$dir/$i.init" >&2
            return 1
        }
        FLOTILLA_ENDPOINT+=${FLOTILLA_ENDPOINT:+,}$cluster_host:${cluster_ports[i]}
    done
    export FLOTILLA_ENDPOINT
}

cluster_join() {
    local dir=$1 i=$2
    cluster_ports[i]=$(free_port) || return 1
    cat >"$dir/$i.lua" <<LUA
return {
  data_dir = '$dir/$i',
  address = '$cluster_host:${cluster_ports[i]}',
  http = { address = '127.0.0.1:0' },
  cluster = { join = '$FLOTILLA_ENDPOINT' },
  ${3:-}
}
LUA
    "$flotilla" init --config "$dir/$i.lua" >"$dir/$i.init" 2>&1 || {
        cat "$dir/$i.init" >&2
        return 1
    }
    export FLOTILLA_ENDPOINT=$FLOTILLA_ENDPOINT,$cluster_host:${cluster_ports[i]}
}

# cluster_start STORE [OPTION...]
cluster_start() {
    local i=$1 tries
    : >"$cluster_dir/$i.ready"
    "$flotilla" start --config "$cluster_dir/$i.lua" "${@:2}" >"$cluster_dir/$i.ready" 2>>"$cluster_dir/$i.log" &
    cluster_pids[i]=$!
    for ((tries = 0; tries < 1200; tries++)); do
        grep -q '^ready' "$cluster_dir/$i.ready" && return 0
        if ! kill -0 "${cluster_pids[i]}" 2>/dev/null; then
            cluster_pids[i]=''
            tail -5 "$cluster_dir/$i.log" >&2
            return 1
        fi
        sleep 0.05
    done
    echo "$(basename "$0"): node $i is not ready after 60 s" >&2
    return 1
}

cluster_run() {
    local i
    cluster_new "$@" || die 'init failed'
    for ((i = 1; i <= $2; i++)); do cluster_start "$i" || die "node $i did not start"; done
    cluster_leader >/dev/null || die 'there is no leader'
}

cluster_gateway() {
    local i=$1
    cluster_ports[i]=$(free_port) || die 'there is no free port'
    cat >"$cluster_dir/$i.lua" <<LUA
return {
  role = 'gateway',
  data_dir = '$cluster_dir/$i',
  address = '$cluster_host:${cluster_ports[i]}',
  http = { address = '127.0.0.1:0' },
  cluster = { join = '$FLOTILLA_ENDPOINT' },
  ${2:-}
}
LUA
    cluster_start "$i" || die 'the gateway did not start' # it needs no init
}

cluster_leader() {
    local tries i
    for ((tries = 0; tries < 300; tries++)); do
        for i in "${!cluster_ports[@]}"; do
            [ -n "${cluster_pids[i]:-}" ] || continue
            if "$flotilla" status -e "$cluster_host:${cluster_ports[i]}" -o json 2>/dev/null |
                grep -q '"leads": *"\?[1-9]'; then
                echo "$i"
                return 0
            fi
        done
        sleep 0.1
    done
    return 1
}

cluster_kill() {
    [ -n "${cluster_pids[$1]:-}" ] || return 0
    kill -9 "${cluster_pids[$1]}" 2>/dev/null
    wait "${cluster_pids[$1]}" 2>/dev/null
    cluster_pids[$1]=''
}

# Kills all running nodes. For the scripts' `trap ... EXIT`.
cluster_kill_all() {
    local i
    for i in "${!cluster_pids[@]}"; do cluster_kill "$i"; done
}

cluster_stop() {
    local i code=0
    for i in "${!cluster_pids[@]}"; do
        [ -z "${cluster_pids[i]}" ] || kill -TERM "${cluster_pids[i]}" 2>/dev/null
    done
    for i in "${!cluster_pids[@]}"; do
        [ -n "${cluster_pids[i]}" ] || continue
        wait "${cluster_pids[i]}" || code=1
        cluster_pids[i]=''
    done
    return $code
}

# retry COMMAND...: repeats the command for ten seconds, then dies with its error. Needs a folder in $dir.
retry() {
    local tries
    for ((tries = 0; tries < 100; tries++)); do
        "$@" >/dev/null 2>"$dir/error" && return
        sleep 0.1
    done
    die "$* has failed: $(cat "$dir/error")"
}
