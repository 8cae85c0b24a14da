#!/usr/bin/env bash
# Sends commands of the largest sizes to a database of three regions (large.py).
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

node_new "$tmp" "storage = { ballast_bytes = 0 }, redis = { address = '127.0.0.1:0', timeout_ms = '100s' }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/ready")
run 0 "$f" namespace create redis --mode redis
for key in key:050000 m; do
    "$f" -n redis region split "$key" >/dev/null || failed "could not split at $key"
done
run 0 python3 -B tests/redis/large.py "$port"
finish
