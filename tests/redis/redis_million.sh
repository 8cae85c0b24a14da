#!/usr/bin/env bash
# Pushes to and pops from huge lists, sorted sets and sets, and deletes them (tests/redis/million.py). Then gives a
# node ten times its memory of data (tests/redis/memory.py).
#
#   tests/redis/redis_million.sh [ELEMENTS]
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

# begin FOLDER [OPTIONS]
begin() {
    node_new "$1" "storage = { ballast_bytes = 0 }, redis = { address = '127.0.0.1:0', databases = { 'db' } }, ${2:-}" || die 'init failed'
    # shellcheck disable=SC2119
    node_start || die 'the node did not start'
    port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$1/ready")
    run 0 "$f" namespace create db --mode redis
    until_says 0 redis-cli -p "$port" exists key
}

begin "$tmp/huge"
python3 -B tests/redis/million.py "$f" "$port" "$pid" "${1:-1000000}" || failed 'a huge collection costs too much'
node_kill

begin "$tmp/small" "memory_bytes = '64MiB', policy = { memory_bytes = '8MiB', session_memory_bytes = '8MiB' },"
python3 -B tests/redis/memory.py "$port" "$pid" 64 || failed 'the node needs more than its memory_bytes'
finish
