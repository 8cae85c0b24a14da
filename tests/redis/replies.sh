#!/usr/bin/env bash
# Clients of one node get more large replies at once than their region keeps. Each call must take effect once, and get its
# reply. A call that finds no room waits only for the acknowledgements of this node, so none may run into its timeout.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

node_new "$tmp/node" "storage = { ballast_bytes = 0 }, redis = { address = '127.0.0.1:0', databases = { 'db' } }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/node/ready")
run 0 "$f" namespace create db --mode redis
until_says 0 redis-cli -p "$port" exists key

# at_once CLIENTS BYTES
at_once() {
    local i clients=()
    case_of "$1 replies of $2 bytes"
    for ((i = 0; i < $1; i++)); do
        redis-cli -p "$port" eval "redis.call('INCR', KEYS[1]) return ('r'):rep($2)" 1 "$2:$i" >"$tmp/reply$i" 2>&1 &
        clients+=($!)
    done
    wait "${clients[@]}"
    for ((i = 0; i < $1; i++)); do
        [ "$(stat -c %s "$tmp/reply$i")" -eq $(($2 + 1)) ] || failed "client $i gets: $(head -c 200 "$tmp/reply$i")"
        [ "$(redis-cli -p "$port" get "$2:$i")" = 1 ] || failed "the call of client $i has not taken effect once"
        rm "$tmp/reply$i"
    done
}
at_once 20 $((14 << 20))
at_once 100 900000
finish
