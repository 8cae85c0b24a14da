#!/usr/bin/env bash
# A READONLY command runs on a worker thread while the replica applies writes. It must still see one moment. The simulator
# has one thread, and so cannot show that.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

node_new "$tmp/node" "storage = { ballast_bytes = 0 }, redis = { address = '127.0.0.1:0', databases = { 'db' } }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/node/ready")
run 0 "$f" namespace create db --mode redis
until_says OK redis-cli -p "$port" mset a 0 b 0

case_of 'two keys that are always written together'
redis-cli -p "$port" -r 100000 eval "redis.call('INCR', 'a') redis.call('INCR', 'b')" 0 >/dev/null 2>&1 &
writer=$!
reader="local a = redis.call('GET', 'a') for _ = 1, 50000 do end return a - redis.call('GET', 'b')"
{
    echo READONLY
    for _ in {1..300}; do echo "EVAL_RO \"$reader\" 1 a"; done
} | redis-cli -p "$port" >"$tmp/replies"
kill "$writer"
wait "$writer" 2>/dev/null
[ "$(grep -cx 0 "$tmp/replies")" = 300 ] || failed "the replies are: $(sort "$tmp/replies" | uniq -c)"
finish
