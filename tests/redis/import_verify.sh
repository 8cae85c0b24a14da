#!/usr/bin/env bash
# `flotilla redis import` is known to be right: its warnings, --verify, --mirror, and how --follow patches large keys.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
unset REDISCLI_AUTH FLOTILLA_CERTS
PATH=/usr/bin:$PATH
others=()
clean_up() { for each in "${others[@]}"; do kill -KILL "$each" && wait "$each"; done; } 2>/dev/null

for i in 1 2 3 4 5; do cluster_ports[i]=$(free_port) || die 'there is no free port'; done
from=${cluster_ports[1]} to=${cluster_ports[2]} shard=${cluster_ports[3]} bus=${cluster_ports[4]} nobody=${cluster_ports[5]}
start_redis() {
    redis-server --bind 127.0.0.1 --dir "$tmp" --save '' --port "$@" >>"$tmp/redis.log" &
    others+=($!)
    until_says PONG redis-cli -p "$1" ping
}
node_new "$tmp/node" "redis = { address = '127.0.0.1:$to', databases = { 'zero', 'one', 'unmade' } },
  storage = { ballast_bytes = 0, segment_bytes = '16MiB' }," || die 'init failed'
node_start || die 'the node did not start'
start_redis "$from"
old() { redis-cli -p "$from" "$@"; }
new() { redis-cli -p "$to" "$@"; }
import() { "$f" redis import -o json "127.0.0.1:$from" "$@"; }
said() { import --merge 2>&1; echo "exit code $?"; }
answer() { import "${@:2}" <<<"$1"; }
# on SERVER 'COMMAND; COMMAND...'
on() { if tr ';' '\n' <<<"$2" | "$1" 2>&1 | grep -E '^(ERR|WRONG|NO|Could)'; then failed "$2"; fi; }
is_silent() { run 0 test -z "$err"; }
until_does "$f" namespace create zero --mode redis
run 0 "$f" namespace create one --mode redis
until_says 0 new -n 1 dbsize

case_of 'an import after a rehearsal'
on old 'rpush queue:payouts a b c; set session:ada 1; set user:ada 1'
run 0 import
is_silent
on old 'lpop queue:payouts 3; del session:ada'
run 3 import
errs 'already has keys, such as "queue:payouts": --mirror'
run 0 import --merge
run 1 import --verify
errs 'has 2 surplus keys, such as "queue:payouts"'
says '"surplus": 2'
run 1 import --mirror
errs 'Delete them for good?'
run 1 answer n --mirror
run 0 new dbsize
is 3
run 0 answer y --mirror --match 'session:*'
says '"deleted": 1'
run 0 import --mirror --yes --verify
says '"deleted": 1'
is_silent
run 0 new keys '*'
is user:ada
run 2 import --yes
run 2 import --merge --mirror
run 2 import --follow
errs 'needs --finish-file'
run 2 import --mirror --match 'user:[a-é]*'
errs 'must be ASCII'

case_of 'a job that is finished while --mirror waits for its answer'
on old 'set job 1'
on new 'set job 1; set extra 1'
mkfifo "$tmp/answer"
import --mirror <>"$tmp/answer" >"$tmp/asked" 2>&1 &
others+=($!)
until_says 'Delete it for good?' cat "$tmp/asked"
on old 'del job'
echo y >"$tmp/answer"
run 1 wait "${others[-1]}"
unset 'others[-1]'
run 0 grep 'has changed during the import' "$tmp/asked"

case_of '--verify after --mirror covers a database that has got its first key meanwhile'
import --mirror --verify <>"$tmp/answer" >"$tmp/asked too" 2>&1 &
others+=($!)
until_says 'Delete it for good?' cat "$tmp/asked too"
on old 'select 1; set first 1'
echo y >"$tmp/answer"
run 1 wait "${others[-1]}"
unset 'others[-1]'
run 0 grep '"first" in database 1 is missing' "$tmp/asked too"
on old 'select 1; del first'

case_of 'a forgotten worker'
redis-cli -p "$from" -r -1 incr finished >/dev/null &
others+=($!)
redis-cli -p "$from" blpop jobs 0 >/dev/null &
others+=($!)
until_says 'has changed during the import' said
says 'exit code 1'
until_says 'blocked clients (1)' said
{ kill "${others[@]:1}" && wait "${others[@]:1}"; } 2>/dev/null
others=("${others[0]}")
until_says blocked_clients:0 old info clients

case_of '--verify finds each kind of difference'
fill='flushall; set text abc; set mortal 1 pxat 4000000000000; rpush list a b c; hset hash a 1 b 2; sadd set a b; zadd zset 0.1 a inf b'
fill+='; xadd stream 1-1 a 1; xadd stream 2-1 a 2; xadd stream 3-1 a 3; xgroup create stream g 0; xreadgroup group g ada count 2 streams stream >'
on old "$fill"
run 0 old function load $'#!lua name=shop\nredis.register_function("one", function() return 1 end)'
run 0 import --mirror --yes --verify
says '"compared": 7'
on new 'pexpireat mortal 4000000000900'
run 0 import --verify
while IFS='|' read -r change finding; do
    case_of "--verify after $change"
    on new "$change"
    run 1 import --verify
    errs "$finding"
    run 0 import --merge
done <<'END'
del text|"text" in database 0 is missing
set text abd|its value differs
append text d|its value differs
del text; sadd text abc|its type differs
expire text 1000|its expiry differs
persist mortal|its expiry differs
pexpireat mortal 4000000001100|its expiry differs
lset list 2 d|"list"
rpush list d|"list"
hset hash b 3|"hash"
hset hash c 3|"hash"
hexpire hash 1000 fields 1 b|"hash"
srem set a; sadd set c|"set"
sadd set c|"set"
zadd zset 0.10000001 a|"zset"
zadd zset 1 c|"zset"
xdel stream 2-1|"stream"
xadd stream 4-1 a 4|"stream"
xsetid stream 9-9|its last id
xgroup create stream h 0|its consumer groups differ
xgroup setid stream g 3-1|its consumer groups differ
xgroup createconsumer stream g ben|its consumer groups differ
xack stream g 1-1|its consumer groups differ
xclaim stream g ada 0 1-1|its consumer groups differ
function flush|"shop" in database 0 is missing
END

case_of 'a pending entry that is no longer in its stream'
on old 'xadd trimmed 1-1 a 1; xgroup create trimmed g 0; xreadgroup group g ada streams trimmed >; xtrim trimmed maxlen 0'
for option in --merge --verify; do
    run 1 import $option
    errs 'no longer in their stream cannot be copied, as in "trimmed"'
    run 0 import $option --drop-dangling
done
on old 'del trimmed'
on new 'del trimmed'

case_of 'what XNACK leaves behind: no consumer, and the highest count of deliveries'
run 0 old xclaim stream g ada 0 1-1 retrycount 9223372036854775807
run 0 import --merge
run 0 new xgroup createconsumer stream g ''
run 0 import --verify

case_of 'typing "finish" on a terminal, after a rehearsal in which a field had an expiry'
on new 'hexpire hash 1000 fields 1 b; set extra 1'
cat >"$tmp/typing" <<'END'
lassign $argv flotilla port
set timeout 60
proc await {text} { expect -ex $text {} default { exit 9 } }
spawn $flotilla redis import -o json 127.0.0.1:$port --follow
await {Delete it for good?}; send "y\r"
await {caught up}; send "quit\r"
await {type "finish" when the writers are stopped}
set writer [exec redis-cli -p $port -r 6000 -i 0.01 set late 0 >/dev/null &]
while {![exec redis-cli -p $port exists late]} { after 20 }
send "finish\r"
await {goes on following}
exec kill $writer
await {caught up}
exec redis-cli -p $port set late 1
send " finish \r"
expect eof
exit [lindex [wait] 3]
END
run 0 expect "$tmp/typing" "$f" "$from"
says '"deleted": 1'
run 0 new get late
is 1
run 0 new httl hash fields 1 b
is -1
on old 'del late'
on new 'del late'

case_of 'a library that the user may not read'
on old 'acl setuser blind on >secret ~* &* +@all -function'
blind=(env REDISCLI_AUTH=secret "$f" redis import "127.0.0.1:$from" --from-user blind)
run 0 new function flush
run 3 "${blind[@]}" --verify
errs 'refuses FUNCTION LIST'
"${blind[@]}" --follow --yes --finish-file "$tmp/blind" >"$tmp/blind.log" 2>&1 &
others+=($!)
until_says 'caught up' cat "$tmp/blind.log"
touch "$tmp/blind"
run 1 wait "${others[-1]}"
unset 'others[-1]'
run 0 grep 'it lacks a library' "$tmp/blind.log"
run 1 "${blind[@]}" --merge
errs 'it lacks a library'
run 0 import --merge

case_of 'a library that the source has deleted'
run 0 old function flush
run 1 import --verify
errs '"shop" in database 0 is surplus'
run 0 new function flush
run 0 "${blind[@]}" --verify

case_of 'doubt never deletes'
on new 'set extra 1; select 1; set foreign 1'
on old "replicaof 127.0.0.1 $nobody"
run 3 import --mirror --yes
errs 'is a replica without a link to its master, so the keys that it lacks are not deleted'
on old 'replicaof no one; flushall'
run 3 import --mirror --yes --db 0
errs 'has no keys at all'
run 3 import
errs 'may be left from an earlier import'
run 1 import --mirror --yes
errs 'left alone unless you name it'
run 3 "$f" redis import "127.0.0.1:$to" --db 0 --mirror --yes
errs 'onto itself'
on old 'set text abc; acl setuser narrow on >secret ~t* +@all'
run 1 env REDISCLI_AUTH=secret "$f" redis import "127.0.0.1:$from" --from-user narrow --mirror --yes
errs 'are kept because the source does not tell'
run 0 new dbsize
is 8
run 1 import --mirror --yes
says '"deleted": 7'
errs 'database 1 of Flotilla has 1 surplus key, "foreign"'
run 1 import --verify
run 0 import --mirror --yes --db 1
run 0 import --verify

case_of "only the slots of a cluster's node"
start_redis "$shard" --cluster-enabled yes --cluster-port "$bus"
run 0 redis-cli -p "$shard" cluster addslotsrange 0 8000
run 0 redis-cli -p "$shard" config set cluster-require-full-coverage no
until_says OK redis-cli -p "$shard" set '{b}kept' 1 # slot 3300
on new 'flushdb; set {b}gone 1; set {a}theirs 1' # slot 15495
run 1 "$f" redis import "127.0.0.1:$shard" --mirror --yes && errs 'with --one-master'
run 0 new exists '{b}kept' && is 0
run 1 "$f" redis import "127.0.0.1:$shard" --mirror --yes --one-master # no node tells whether it has {a}theirs
run 0 new keys '*'
is $'{a}theirs\n{b}kept'

case_of 'keys beyond a limit stop no others'
on old 'flushall; set zebra 1'
for i in {10..34}; do on old "set $i$(printf %05000d 0) long"; done
run 1 import --mirror --yes
says '"keys": 1'
says '"skipped": 25'
on new 'select 1; set small 1; setbit active 150000000 1'
run 0 "$f" redis import "127.0.0.1:$to" --db 1 --to-db 0 --match '*' --merge
run 0 new getbit active 150000000
is 1
run 0 new get small
is 1

case_of '--follow fails if a library is refused'
on old flushall
on new 'flushdb; select 1; flushdb'
run 0 old function load "#!lua name=$(printf %0300d 0)"$'\nredis.register_function("one", function() return 1 end)'
"$f" redis import "127.0.0.1:$from" --follow --finish-file "$tmp/stopped" >"$tmp/follower" 2>&1 &
others+=($!)
until_says 'caught up' cat "$tmp/follower"
touch "$tmp/stopped"
run 1 wait "${others[-1]}"
unset 'others[-1]'
run 0 grep 'it lacks a library' "$tmp/follower"
run 0 old function flush

case_of '--follow patches large keys'
run 0 python3 tests/redis/import_churn.py "$from" "$to" "$tmp/finish" "$f"

case_of 'two databases that share a namespace'
node_kill
sed -i "s/'unmade'/'zero'/" "$tmp/node/node.lua"
node_start || die 'the node did not start again'
on old 'flushall; set first 1; select 2; set third 1'
until_says OK new flushdb
run 0 import --merge
for options in --mirror '--mirror --db 2' "--follow --finish-file $tmp/never"; do
    read -ra words <<<"$options"
    run 3 timeout 10 "$f" redis import "127.0.0.1:$from" --yes "${words[@]}"
    errs 'are the same namespace'
done
run 0 new keys '*'
is $'first\nthird'
finish
