# For the tests that open the data of releases, and the scripts that make it (tests/upgrade/data/README.md). Source it
# after setup.sh. The stores have recorded their addresses, so the ports are fixed.
#
#   unpack_nodes ARCHIVE   replaces the folder $nodes. Each NAME.lua there is the config of a node
#   start_nodes [NAME]...  starts these nodes, or all, with $f, and points FLOTILLA_ENDPOINT at them. Each gets
#                          $start_option, if that is set
#   stop_nodes [SIGNAL]    ends them, by default with SIGTERM; fails unless all exit with 0
# shellcheck shell=bash disable=SC2154,SC2034
data=$PWD/tests/upgrade/data nodes=$tmp/nodes node_pids=()
current_version=$(storage_version)
python=$(python3 -c 'import sys; print(sys.executable)') # a wrapper would cost more than each use
# Where tests/isolated.sh gets no network namespace, these tests take turns.
exec {ports}</proc/self/ns/net && flock "$ports"

clean_up() { stop_nodes KILL; }

unpack_nodes() {
    rm -rf "$nodes" && mkdir "$nodes"
    zstd -dc "$1" | tar -x --no-same-owner -C "$nodes" || die "could not unpack $1"
}

address_of() { grep -om1 "127.0.0.1:[0-9]*" "$nodes/$1.lua" | head -1; }

start_nodes() {
    local name names=("$@")
    [ $# -gt 0 ] || readarray -t names < <(basename -s .lua "$nodes"/*.lua)
    export FLOTILLA_ENDPOINT=
    for name in "${names[@]}"; do
        : >"$tmp/$name.ready"
        env -C "$nodes" "$f" start --config "$name.lua" ${start_option:+"$start_option"} >"$tmp/$name.ready" 2>>"$tmp/$name.log" &
        node_pids+=($!)
        soon is_ready_or_gone "$name" $!
        grep -q '^ready' "$tmp/$name.ready" || die "$about: the node $name does not start: $(tail -5 "$tmp/$name.log")"
        FLOTILLA_ENDPOINT+=${FLOTILLA_ENDPOINT:+,}$(address_of "$name")
    done
}
is_ready_or_gone() { grep -q '^ready' "$tmp/$1.ready" || ! kill -0 "$2"; }

stop_nodes() {
    local process code=0
    for process in "${node_pids[@]}"; do kill "-${1:-TERM}" "$process"; done
    for process in "${node_pids[@]}"; do wait "$process" || code=1; done
    node_pids=()
    return $code
} 2>/dev/null

# start_empty_node CONFIG: replaces $nodes by a new node with this config, for a restore
start_empty_node() {
    local config
    config=$(<"$1")
    rm -rf "$nodes" && mkdir "$nodes"
    echo "$config" >"$nodes/one.lua"
    env -C "$nodes" "$f" init --config one.lua >/dev/null || die 'init failed'
    start_nodes one
    until_does "$f" store list
}

cluster_version() { "$f" status -o json | jq -r .cluster_version; }

# soon COMMAND...: repeats the command until it succeeds, up to 300 times. Unlike until_does, it only returns the result.
soon() {
    local tries
    for ((tries = 0; tries < 300; tries++)); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.2
    done
    return 1
}

# fields NAME...: prints these fields of each object in the JSON list on standard input.
fields() {
    "$python" -S -c 'import json, sys
for row in json.load(sys.stdin): print(*(row[name] for name in sys.argv[1:] if row.get(name)))' "$@"
}

# Sends each line of standard input as a Redis command. The port is 60 above that of the last node.
resp() { "$python" -S tests/upgrade/send_commands.py $((${FLOTILLA_ENDPOINT##*:} + 60)); }

# add_once IDEMPOTENCY_KEY [KEY]: adds 1 to a key of the namespace "shop", over HTTP
add_once() {
    curl -sS --noproxy '*' 'http://127.0.0.1:20891/v1/txn?namespace=shop' -H "Idempotency-Key: $1" \
        --json "{\"writes\": [{\"add\": \"${2:-n}\"}]}"
}

# fill NAMESPACE COUNT [PREFIX]: writes so many rows of 1,000 bytes
fill() {
    seq -f "${3:-k}%03.0f,$(printf %01000d 0)" "$2" >"$tmp/rows.csv"
    until_does "$f" -n "$1" kv load --no-header "$tmp/rows.csv"
}

tenant_rows() {
    local name
    for name in tenant-{a,b}; do "$f" -n "$name" kv scan -o json | fields key value; done
    "$f" -n tenant-full kv scan --limit 0 -o json | fields key value | sha256sum
    printf '%s\n' 'pairs HGETALL hash' 'LRANGE list 0 -1' 'ZRANGE zset 0 -1 WITHSCORES' | resp
}
