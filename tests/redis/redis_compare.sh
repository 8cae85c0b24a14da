#!/usr/bin/env bash
# Sends the same random commands to a node and to redis-server, and compares the replies (tests/redis/compare.py).
#
#   tests/redis/redis_compare.sh [ROUNDS [SEED...]]
#
# The namespace is one region for the first seed. Then it is split between the keys that the commands use.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
rounds=${1:-150} seeds=("${@:2}") redis_pid=''
[ ${#seeds[@]} -gt 0 ] || seeds=(1 2 1000)
if ! command -v redis-server >/dev/null || [[ $(redis-server --version) != *' v=7.0.'* ]]; then
    echo 'SKIP: there is no redis-server 7.0 (scripts/deps.sh test)'
    exit 77
fi
clean_up() { [ -z "$redis_pid" ] || kill "$redis_pid"; }

node_new "$tmp" "storage = { ballast_bytes = 0 }, redis = { address = '127.0.0.1:0', databases = { 'db' } }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/ready")
run 0 "$f" namespace create db --mode redis
redis_port=$(free_port)
redis-server --bind 127.0.0.1 --port "$redis_port" --dir "$tmp" --save '' --hz 500 >"$tmp/redis.log" &
redis_pid=$!
until_says PONG redis-cli -p "$redis_port" ping
until_says 0 redis-cli -p "$port" exists key

for seed in "${seeds[@]}"; do
    case_of "seed $seed"
    python3 -B tests/redis/compare.py "$port" "$redis_port" "$seed" "$rounds" || failed "repeat it with: $0 $rounds ${seeds[*]}"
    [ "$seed" = "${seeds[0]}" ] || continue
    for key in list1 set1 stream1 zset zset1; do
        "$f" -n db region split "$key" >/dev/null || failed "could not split at $key"
    done
done
case_of 'keyspace notifications'
python3 -B tests/redis/events.py "$port" "$redis_port" "${seeds[0]}" $((10 * rounds)) || failed "repeat it with: $0 $rounds ${seeds[*]}"
finish
