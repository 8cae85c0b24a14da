#!/usr/bin/env bash
# MGET and DBSIZE stay exact where the front end answers them without Lua (plain_reads.py).
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

node_new "$tmp" "storage = { ballast_bytes = 0 }, policy = { interval_ms = 0 },
  redis = { address = '127.0.0.1:0', timeout_ms = '100s' }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/ready")
run 0 "$f" namespace create redis --mode redis
"$f" -n redis region split key:15000 >/dev/null || failed 'could not split'
run 0 python3 -B tests/redis/plain_reads.py "$port" "$pid"
finish
