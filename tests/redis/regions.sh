#!/usr/bin/env bash
# Commands, scripts and procedures get the same replies in one region as in a namespace that is split at random rows,
# whose regions have different leaders (regions.py).
#
#   tests/redis/regions.sh [ROUNDS [SEED]]
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
rounds=${1:-200} seed=${2:-1}

cluster_run "$tmp" 3 "storage = { ballast_bytes = 0 }, policy = { interval_ms = 0 },
  redis = { address = '127.0.0.1:0', databases = { 'whole', 'parts' }, timeout_ms = '2m' },"
port=$(sed -n 's/^ready.* redis on [^:]*:\([0-9]*\).*/\1/p' "$tmp/1.ready")
mkdir -p "$tmp/app/procedures"
cat >"$tmp/app/procedures/commands.lua" <<'LUA'
-- Each command is the number of its words, and these.
return function(_, ...)
  local words, replies, at = { ... }, {}, 1
  while words[at] do
    replies[#replies + 1] = redis.pcall(unpack(words, at + 1, at + words[at]))
    at = at + words[at] + 1
  end
  return replies
end
LUA
for namespace in whole parts; do
    until_does "$f" namespace create $namespace --mode redis
    until_does "$f" app push "$tmp/app" -n $namespace
done
for database in 0 1; do until_says 1 redis-cli -p "$port" -n $database fcall commands 0 3 sadd set a 2 scard set; done

python3 tests/redis/regions.py "$port" "$seed" "$rounds" || failed "repeat it with: $0 $rounds $seed"
run 0 test "$("$f" region list -o json | jq length)" -gt 8
finish
