#!/usr/bin/env bash
# Pushes to and pops from huge lists, sorted sets and sets, and deletes them (tests/redis/million.py).
#
#   tests/redis_million.sh [ELEMENTS]
# shellcheck source=setup.sh
. "$(dirname "$0")/setup.sh"

node_new "$tmp" "storage = { ballast_bytes = 0 }, redis = { address = '127.0.0.1:0', databases = { 'db' } }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/ready")
run 0 "$f" namespace create db --mode redis
until_says 0 redis-cli -p "$port" exists key
python3 -B tests/redis/million.py "$port" "$pid" "${1:-1000000}" || failed 'a huge collection costs too much'
finish
