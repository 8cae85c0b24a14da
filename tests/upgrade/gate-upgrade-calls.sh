#!/usr/bin/env bash
# Tests the rolling upgrade from the fourth release to this version, with Redis data and an app:
#   - The nodes get the new program one by one, and one goes back for a while. Clients see no error and no long pause.
#   - At every step a script and a procedure count in two regions. Each call takes effect once, and gets its reply.
#   - Keys of every type that the release has written stay as they are.
#   - A script that writes more than the release allows is refused until the upgrade is final. Large replies work always.
#
#   tests/upgrade/gate-upgrade-calls.sh [RELEASED_PROGRAM]     default: builds release 0.4 from the project's history, once
#
# PAUSE_MAX_MS (1000): the longest time that a request of the client may take.
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
[ -n "$released" ] || build_released 0.4
flotilla=$released
gate_config+=" redis = { address = '127.0.0.1:0' },"
gate_begin 4

# redis NODE ARGUMENT...
redis() { redis-cli -e -p "$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$gate_dir/$1.ready")" "${@:2}"; }
region_of() { "$flotilla" region find -n "$1" "$2" -o json | jq -e .id; }
is_divided() {
    local low high
    low=$(region_of "$1" a) && high=$(region_of "$1" z) || return
    [ "$low" != "$high" ] || { "$flotilla" region split -n "$1" m && false; }
}

mkdir -p "$gate_dir/app/procedures"
echo "return function(tx) local a, z = tx:add('a', 1), tx:add('z', 1) return a == z and a end" >"$gate_dir/app/procedures/both.lua"
gate_until 'the app is pushed' "$flotilla" app push -n app "$gate_dir/app" --yes
gate_until 'a namespace for Redis' "$flotilla" namespace create redis --mode redis
gate_until 'the release writes keys of every type' redis 1 eval "
  redis.call('DEL', 'b:hash', 'y:list', 'b:set', 'y:sorted', 'b:stream')
  redis.call('SET', 'y:string', ('v'):rep(100000), 'PXAT', '4000000000000')
  for i = 1, 300 do
    redis.call('HSET', 'b:hash', i, i * i) redis.call('RPUSH', 'y:list', i) redis.call('SADD', 'b:set', 'e' .. i)
    redis.call('ZADD', 'y:sorted', -i, i) redis.call('XADD', 'b:stream', i .. '-1', 'field', i)
  end" 0
# data NODE: prints them.
data() {
    printf '%s\n' 'get y:string' 'pexpiretime y:string' 'hgetall b:hash' 'lrange y:list 0 -1' 'smembers b:set' \
        'zrange y:sorted 0 -1 withscores' 'xrange b:stream - +' | redis "$1"
}
data 1 >"$gate_dir/data"
[ "$(wc -l <"$gate_dir/data")" -eq 2702 ] || die "the release does not return its keys: $(tail -3 "$gate_dir/data")"

# count NODE: until the file `enough` exists, appends the replies of the script and of the procedure to files.
count() {
    until [ -e "$gate_dir/enough" ]; do
        redis "$1" -r 5 eval "local a, z = redis.call('INCR', 'a'), redis.call('INCR', 'z') return a == z and a" 0 \
            >>"$gate_dir/script" 2>&1
        "$flotilla" call -n app both -o raw >>"$gate_dir/procedure" 2>&1
        sleep 0.05
    done
}

# counting NODE COMMAND...: runs the command while calls count at this node, and checks their replies and the data.
counting() {
    local counter name
    for name in app redis; do gate_until "$name has two regions" is_divided $name; done
    rm -f "$gate_dir/enough"
    count "$1" &
    counter=$!
    "${@:2}"
    touch "$gate_dir/enough"
    wait $counter
    for name in script procedure; do
        awk '$0 != NR { print; exit 1 } END { if (NR == 0) exit 1 }' "$gate_dir/$name" >"$gate_dir/said" ||
            die "the replies of the $name do not count up: $(cat "$gate_dir/said")"
    done
    data "$1" | cmp -s - "$gate_dir/data" || die 'the keys of the release have changed'
    [ "$(redis "$1" eval "redis.call('INCR', 'b') redis.call('INCR', 'y') return ('r'):rep(2000000)" 0 | wc -c)" -eq 2000001 ] ||
        die 'a call that has written does not get its large reply'
}

large_script() { redis "$1" eval "for i = 1, 30000 do redis.call('SADD', 'z:large', i) end" 0; }
# step PROGRAM NODE NAME
step() {
    counting $(($2 % 4 + 1)) replace "$@"
    large_script "$2" >"$gate_dir/said" 2>&1 && die 'a large script has written before the upgrade is final'
    [ "$(redis "$2" exists z:large)" = 0 ] || die "a refused script has written: $(cat "$gate_dir/said")"
    for node in 1 2 3 4; do # the leader that runs these may have the other release
        { redis $node info && redis $node config get '*'; } >"$gate_dir/said" 2>&1 ||
            die "node $node does not describe itself: $(tail -1 "$gate_dir/said")"
    done
}
readarray -t order < <(shuf -i 1-4)
step "$current" "${order[0]}" upgraded1
step "$current" "${order[1]}" upgraded2
step "$released" "${order[0]}" taken-back
step "$current" "${order[2]}" upgraded3
"$current" cluster finalize 2>"$gate_dir/said" && die 'the upgrade was finalized with released nodes'
step "$current" "${order[3]}" upgraded4
step "$current" "${order[0]}" upgraded5

finalize() {
    gate_until 'the upgrade is final' "$flotilla" cluster finalize
    gate_until 'a large script writes' large_script 1
}
counting 2 finalize
counting 2 replace "$current" 1 restarted
[ "$(redis 3 scard z:large)" = 30000 ] || die 'the large script has not written all'
echo "calls over regions: $(wc -l <"$gate_dir/script") of the script, $(wc -l <"$gate_dir/procedure") of the procedure"
gate_until 'all regions are healthy' gate_is_healthy
for name in upgraded{1..5} taken-back restarted; do gate_read "$name"; done
upgrade_compare_replicas
upgrade_check_logs "$gate_dir"/?.log

cluster_kill 1
"$released" start --config "$gate_dir/1.lua" >"$gate_dir/said" 2>&1
grep -q "needs storage version $current_version" "$gate_dir/said" || die "the released program does not refuse the data: $(cat "$gate_dir/said")"
cluster_start 1 || die 'node 1 did not start again'
gate_end
