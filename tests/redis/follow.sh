#!/usr/bin/env bash
# `flotilla redis import --follow` ends with an exact copy of a busy redis-server, whatever happened on the way, or it fails.
# follow_data.py judges equality. The import logs in as a user that cannot write.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
unset REDISCLI_AUTH FLOTILLA_CERTS
export PYTHONDONTWRITEBYTECODE=1
redis='' follower='' writer=''
clean_up() { for each in $redis $follower $writer; do kill -KILL "$each" && wait "$each"; done; } 2>/dev/null

cluster_new "$tmp" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  redis = { address = '127.0.0.1:0', databases = { 'zero', 'one', 'two' } }," || die 'init failed'
for i in {4..11}; do cluster_ports[i]=$(free_port) || die 'there is no free port'; done
for i in 1 2 3; do
    sed -i "/redis =/s/:0/:${cluster_ports[i + 3]}/" "$tmp/$i.lua"
    cluster_start "$i" || die "node $i did not start"
done
to=${cluster_ports[4]} from=${cluster_ports[7]}
old() { redis-cli -e -p "$from" "$@"; }
new() { redis-cli -e -p "$to" "$@"; }
data() { python3 tests/redis/follow_data.py "$@"; }

# The user has the permissions that docs/guides/move-from-redis.md gives it.
read -ra permissions < <(sed -n "s/.*acl setuser import on '>secret' //p" docs/guides/move-from-redis.md | tr -d "'")
start_redis() {
    redis-server --bind 127.0.0.1 --port "$from" --dir "$tmp" --save '' --enable-debug-command local \
        --user import on '>secret' "${permissions[@]}" >>"$tmp/redis.log" &
    redis=$!
    until_does old dbsize
}
kill_redis() {
    kill -KILL "$redis" && wait "$redis"
    redis=''
} 2>/dev/null

# start_import [OPTION]...
start_import() {
    rm -f "$tmp/finish"
    : >"$tmp/said"
    REDISCLI_AUTH=secret env --default-signal=INT "$f" redis import "127.0.0.1:$from" --to "127.0.0.1:$to" --from-user import --drop-dangling \
        --follow --yes --finish-file "$tmp/finish" -o json "$@" >"$tmp/result" 2>>"$tmp/said" </dev/null &
    follower=$!
}

# follow [OPTION]...: starts it on a quiet source, and waits until it has caught up
follow() {
    start_import "$@"
    local deadline=$((SECONDS + 60))
    until grep -q 'caught up' "$tmp/said"; do
        if ((SECONDS > deadline)) || ! kill -0 "$follower"; then die "$about: the import does not catch up: $(<"$tmp/said")"; fi
        sleep 0.1
    done
}

# ends_with CODE: sets $out and $err to what the import has printed
ends_with() {
    timeout 60 tail --pid "$follower" -s 0.05 -f /dev/null || kill -KILL "$follower"
    wait "$follower"
    local code=$?
    follower='' command='redis import --follow' out=$(<"$tmp/result") err=$(<"$tmp/said")
    checks=$((checks + 1))
    [ "$code" = "$1" ] || failed "the import exits with $code, not $1: $out $err"
}

# Tells the import that the writers have stopped.
finishes_equal() {
    touch "$tmp/finish"
    ends_with 0
    run 0 data compare "$from" "$to" 0 1 2
}

# Waits until a new write to the source has reached the target.
marks=0
is_following() {
    marks=$((marks + 1))
    run 0 old set mark "mark $marks."
    until_says "mark $marks." new get mark
}

# unseen COMMAND...: the import stands still while the command runs
unseen() {
    kill -STOP "$follower"
    run 0 "$@"
    kill -CONT "$follower"
}

start_writer() {
    : >"$tmp/rounds"
    python3 tests/redis/follow_data.py write "$from" "$1" >>"$tmp/rounds" &
    writer=$!
    writes_go_on
}
rounds() { wc -l <"$tmp/rounds"; }
has_rounds() { (($(rounds) >= $1)); }
writes_go_on() { until_does has_rounds $(($(rounds) + 20)); }
stop_writer() {
    kill "$writer"
    run 0 wait "$writer"
    writer=''
}

# script COMMAND...: sends each argument to the source as a command, on one connection
script() { printf '%s\n' "$@" | old | { ! grep -E '^(ERR|NOGROUP|WRONGTYPE)'; }; }
library() { printf '#!lua name=%s\nredis.register_function("%s", function() return %s end)' "$1" "$1" "$2"; }

start_redis
for name in zero one two; do until_does "$f" namespace create $name --mode redis; done
until_says 0 new -n 2 dbsize
run 0 data fill "$from" 2500

case_of 'writers of all types during the copy, and a database that was empty'
start_writer 1
start_import
is_following
writes_go_on
run 0 script 'select 2' 'set late 1' 'select 0' 'move user:14 2'
until_says 2 new -n 2 dbsize
writes_go_on
is_following
writes_go_on
stop_writer
finishes_equal

case_of 'the comparison notices a difference'
run 0 new -n 2 set late 2
run 1 data compare "$from" "$to" 2
errs "b'late'"

case_of 'surplus keys at the start, and the source is unchanged'
run 0 old eval "for _, key in ipairs(redis.call('keys', '*:???*')) do
    if key:find ':%d%d%d' then redis.call('del', key) end end" 0
state() { old debug digest && old config get '*' | paste - - | sort && old info persistence | grep rdb_changes; }
run 0 state
before=$out
follow
finishes_equal
run 0 state
is "$before"

case_of 'what tracking does not name'
for id in 1 2 3 4 5 6; do run 0 script "xadd orders $id n $id" "xadd plain $id n $id"; done
run 0 script 'xgroup create orders kept 0' 'xgroup create orders destroyed 0' 'xgroup create orders rewound $' \
    'xreadgroup group kept ada count 3 streams orders >' 'xreadgroup group kept gone count 1 streams orders >' \
    'xadd lowered 5 n 5' 'xsetid lowered 100'
run 0 old function load "$(library changed 1)"
run 0 old function load "$(library deleted 1)"
follow
run 0 script 'xadd newer 1 n 1'
is_following
run 0 script 'xack orders kept 1' 'xclaim orders kept bob 0 2' 'xreadgroup group kept ada count 1 streams orders >' \
    'xgroup delconsumer orders kept gone' 'xgroup createconsumer orders kept idle' 'xgroup destroy orders destroyed' \
    'xgroup setid orders rewound 2' 'xgroup create plain first 3' 'xgroup create newer first 0' 'xsetid orders 100' \
    'xsetid lowered 50' 'function delete deleted'
run 0 old function load replace "$(library changed 2)"
run 0 old function load "$(library added 1)"
finishes_equal

case_of 'lost connections'
follow
for type in pubsub normal; do
    unseen script "client kill user import type $type" "set lost:$type 1" "rename lost:$type found:$type" 'spop tags:18'
    until_says 1 new exists found:$type
done
unseen script 'client kill user import' 'del user:34'
finishes_equal

case_of 'a flush, and SWAPDB'
follow
run 0 old -n 2 flushdb
until_says '(integer) 0' new -n 2 --no-raw dbsize
run 0 script 'select 1' 'set swapped 1'
is_following
run 0 old swapdb 1 2
until_says 1 new -n 2 exists swapped
is_following
kill -STOP "$follower"
run 0 script 'swapdb 1 2' 'config resetstat'
touch "$tmp/finish"
kill -CONT "$follower"
finishes_equal

case_of 'a source that loads other data, and one that restarts'
follow
run 0 script save 'del user:54' 'set unsaved 1'
is_following
run 0 old debug reload nosave
until_says 1 new exists user:54
run 0 script 'del user:74' 'set unsaved 2'
is_following
kill_redis
start_redis
finishes_equal

case_of 'a source that restarts without its data'
follow
run 0 old save
mv "$tmp/dump.rdb" "$tmp/kept.rdb"
kill_redis
start_redis
ends_with 3
kill_redis
mv "$tmp/kept.rdb" "$tmp/dump.rdb"
start_redis
run 0 data compare "$from" "$to" 0 1 2

case_of 'a forgotten writer'
follow
start_writer 2
touch "$tmp/finish"
ends_with 1
errs 'was not quiet'
stop_writer

case_of 'a forgotten consumer, whose writes tracking does not name'
follow
redis-cli -p "$from" -r 6000 -i 0.01 xclaim orders kept bob 0 2 >"$tmp/claims" &
writer=$!
until_does test -s "$tmp/claims"
touch "$tmp/finish"
ends_with 1
errs 'was not quiet'
kill "$writer"
wait "$writer"
writer=''

case_of 'keys that expire are no writer'
follow
run 0 old eval "for i = 1, 600 do redis.call('set', 'brief:' .. i, i, 'px', 20 * i) end" 0
touch "$tmp/finish"
ends_with 0
run 0 old eval "for i = 1, 600 do redis.call('del', 'brief:' .. i) end" 0

case_of 'nodes of the target are killed'
follow
start_writer 3
for i in 2 1; do # the import is connected to node 1
    cluster_kill $i
    writes_go_on
    cluster_start $i || die "node $i did not start"
    is_following
done
stop_writer
finishes_equal

case_of 'a key or a library that Flotilla refuses'
long=$(printf %05000d 0)
follow
run 0 old set "$long" 1
touch "$tmp/finish"
ends_with 1
errs '0..." is not copied'
follow
run 0 old del "$long"
run 0 old function load "$(library "l$long" 1)"
touch "$tmp/finish"
ends_with 1
errs 'it lacks a library of functions'
says '"skipped": 0'
run 0 old function delete "l$long"

case_of 'a pattern, and another database'
run 0 new -n 2 flushdb
run 0 new -n 2 mset user:surplus 1 other 1 user:00 surplus
follow --db 0 --to-db 2 --match 'user:[^2-9]?'
run 0 script 'set other 2' 'del other' 'set user:20 1' 'set user:10 1' 'del user:15' 'select 1' 'set user:11 1'
touch "$tmp/finish"
ends_with 0
run 0 new -n 2 keys '*'
out=$(sort <<<"$out" | xargs)
is 'other user:10 user:16 user:surplus'

case_of 'Ctrl-C'
follow
kill -INT "$follower"
ends_with 130
is ''
until_says 'tracking_clients:0' old info clients
run 0 old acl log
is ''

case_of 'the two masters of a Redis Cluster'
kill_redis
masters=() slots=('0 8000' '8001 16383')
for i in 0 1; do
    masters[i]=${cluster_ports[8 + i]}
    mkdir "$tmp/master$i"
    redis-server --bind 127.0.0.1 --port "${masters[i]}" --dir "$tmp/master$i" --save '' --cluster-enabled yes \
        --cluster-port "${cluster_ports[10 + i]}" --user import on '>secret' "${permissions[@]}" >>"$tmp/redis.log" &
    redis+=" $!"
    until_does redis-cli -e -p "${masters[i]}" cluster addslotsrange "${slots[i]% *}" "${slots[i]#* }"
done
run 0 redis-cli -e -p "${masters[0]}" cluster meet 127.0.0.1 "${masters[1]}" "${cluster_ports[11]}"
for from in "${masters[@]}"; do until_says cluster_state:ok old cluster info; done
run 0 new flushdb
for tag in a b; do # in the slots 15495 and 3300
    for key in kept deleted; do run 0 old -c set "{$tag}$key" 1; done
    run 0 new set "{$tag}surplus" 1
done
for step in '0 b' '1 a'; do
    from=${masters[${step% *}]}
    follow --one-master
    run 0 old del "{${step#* }}deleted"
    touch "$tmp/finish"
    ends_with 0
    run 0 new exists '{a}surplus'
    is $((1 - ${step% *}))
done
run 0 new keys '*'
out=$(sort <<<"$out" | xargs)
is '{a}kept {b}kept'
finish
