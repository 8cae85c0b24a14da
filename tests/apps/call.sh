#!/usr/bin/env bash
# Calls the procedures of tests/call/app in every way: command line, C, LuaJIT, Python, HTTP and the console.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
export no_proxy='*'

call() { "$f" call -n shop "$@"; }
console() { "$f" console --eval "db = use 'shop'; $1"; }
# posts STATUS PROCEDURE ARGUMENTS_OF_THE_URL BODY
posts() {
    run 0 curl -sS --max-time 90 "http://$address/v1/call/$2?namespace=shop$3" --json "$4" -w '%{stderr}%{http_code}'
    [ "$err" = "$1" ] || failed "\"$command\" gets $err, not $1: $out"
}
# puts KEY VALUE
puts() { "$f" txn -n shop put "$1" "$2" || failed "could not put $1"; }

node_new "$tmp" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
sed -i 's/http = {/& data_api = true,/' "$tmp/node.lua"
# shellcheck disable=SC2119
node_start || die 'the node did not start'
address=$(sed 's/.*http on //' "$tmp/ready")
run 0 "$f" app push tests/call/app -n shop
"$f" -n shop region split m >/dev/null || failed 'could not split' # "job" and "stock/" get different regions

case_of 'the command line'
puts stock/apple 3
run 0 call reserve apple
is 2
run 1 call reserve pear
errs 'refused: sold out'
run 1 call check
errs 'check.lua:1: a check has failed'
run 0 call --json echo 1 null 3
is $'1\n\n3'
run 3 "$f" call -n shpo echo
errs 'create shpo --mode txn'
run 3 call reserve
errs 'reserve.lua:2'
run 3 call reserv
run 3 "$f" call reserve apple
errs '-n names the namespace'
run 2 call "reserve('apple')"
run 2 call --json echo apple
errs 'needs quotes'
run 2 call --json echo -- -9007199254740993
run 2 call --json echo '{"id": 100000000000000000001}' && errs 'pass it as a string'
run 2 call --json echo -- -9223372036854775809 && errs 'pass it as a string'
run 0 call --json echo 1e20 '"100000000000000000001"'
run 0 call --json echo '[1, null, 18446744073709551615]' '{"a": -0.5}' -o json
out=${out//[$' \n']/}
is '[1,null,"18446744073709551615"]{"a":-0.5}'
# The node has half of the timeout to say that the call waits. If it is later, the call ends with 4 or 5.
run 6 call pop --timeout 4000
errs 'nothing was done'
run 130 timeout --foreground --preserve-status -s INT 1 "$f" call -n shop pop --timeout 60000

case_of 'a call reads and writes 10,000 keys, in one region or several'
for sum in 10000 20000; do
    run 0 call raise b 10000 --timeout 60000
    is $sum
done
run 0 call raise b 9999 z --timeout 60000
is 29997
run 3 call raise b 10000 z --timeout 60000
errs 'more than 10000 rows'

case_of 'C'
run 0 cc tests/call/calls.c -I client/include "$FLOTILLA_LIBRARY" "-Wl,-rpath,${FLOTILLA_LIBRARY%/*}" -o "$tmp/calls"
run 0 "$tmp/calls"
is 'OK 1'

case_of 'HTTP'
posts 200 reserve '&home=stock/apple' '["apple"]'
is '{"results":[0]}'
posts 409 reserve '' '["apple"]'
says '"reason":"sold out"'
posts 200 echo '' '[[1,null,{"base64":"/w=="}],null]'
is '{"results":[[1,null,{"base64":"/w=="}],null]}'
posts 422 reserve '' ''
says 'reserve.lua:2'
posts 409 check '' ''
says 'check.lua:1'
posts 404 reserv '' ''
posts 400 reserve '' '{"item":"apple"}'
posts 408 pop '' ''
{ sleep 0.3 && puts job first; } &
posts 200 pop '&wait=60s' ''
is '{"results":["first"]}'

case_of 'C, refused'
run 0 "$tmp/calls"
is 'CALL_REFUSED sold out'

case_of 'the console'
run 0 console "a, b, c = db:call('echo', { 1, nil, { x = 3 } }, nil, 'c'); print(a[3].x, b, c)"
says $'3\tnil\tc'
run 0 console "print(select(2, db:call('reserve', 'apple')).reason)"
says 'sold out'
run 0 console "print(select(2, db:call { 'pop', timeout_ms = 100 }).code)"
says CALL_WAITS
run 1 console "db:call 'check'"
errs 'check.lua:1'
run 1 console "db:call 'reserve'"
errs 'reserve.lua:2'

case_of 'a namespace of the mode redis takes neither plain writes nor calls of its built-in procedure'
run 0 "$f" namespace create jobs --mode redis --history 1m
says redis:600
run 0 "$f" app push tests/call/app -n jobs
run 0 "$f" call -n jobs echo hello
is hello
run 3 "$f" kv put -n jobs k v
errs 'only Redis commands write'
run 3 "$f" txn -n jobs put k v
errs 'only Redis commands write'
run 1 "$f" kv get -n jobs k
run 3 "$f" call -n jobs .redis
errs 'only nodes call'
run 0 curl -sS --max-time 90 "http://$address/v1/call/echo?namespace=shop" --json '[18446744073709551616]'
says 'pass it as a string'
run 0 curl -sS --max-time 90 "http://$address/v1/call/.redis?namespace=jobs" --json '[]'
says 'only nodes call'
run 1 "$f" console --eval "use('jobs'):call '.redis'"
errs 'only nodes call'

case_of 'LuaJIT'
run 0 env LUA_PATH='client/lua/?.lua;;' luajit tests/call/calls.lua

case_of 'Python'
run 0 python3 -X dev tests/call/calls.py

case_of 'every client tells a duplicate from a bug'
run 0 "$f" app new "$tmp/club"
echo "return function(tx, name) require('tables').users:insert(tx, { name = name, email = 'a@x' }) end" >"$tmp/club/procedures/reserve.lua"
echo "return function(_, text) error(text, 0) end" >"$tmp/club/procedures/fail.lua"
run 0 "$f" app push "$tmp/club" -n shop
run 0 call reserve ada
run 3 call reserve bob
errs "flotilla call: procedures/reserve.lua:1: users.email must be unique"
errs 'duplicate: users.email'
run 0 "$tmp/calls"
is 'CALL_FAILED users.email'
run 0 env LUA_PATH='client/lua/?.lua;;' luajit -e "
  local db = require('flotilla').open({ endpoint = '$FLOTILLA_ENDPOINT' }):namespace 'shop'
  print(select(2, db:call('reserve', 'ada')).duplicate, select(2, db:call('fail', 'duplicate: users.name: no')).duplicate)"
is $'users.name\tnil'
run 0 python3 -c "import flotilla
for procedure in 'reserve', 'fail':
    try: flotilla.connect(namespace='shop').call(procedure, 'bob')
    except flotilla.CallFailed as error: print(error.duplicate)"
is $'users.email\nNone'
posts 422 fail '' '["no"]'
[[ $out != *duplicate* ]] || failed "a bug passes for a duplicate: $out"

case_of 'people see rows as JSON, and programs get their bytes'
row='{"email":"a@x","name":"ada"}'
run 0 "$f" kv scan -n shop --parts --prefix "('users')"
says "$row"
run 0 console "return db:scan { prefix = keys.encode 'users' }"
says "$row"
for format in raw json lua; do
    run 0 "$f" kv scan -n shop --parts --prefix "('users')" -o $format
    [[ $out != *'"email'* ]] || failed "-o $format has changed a row: $out"
done

case_of 'a repeat gets the recorded duplicate, although the other row is gone'
for _ in 1 2; do
    run 0 curl -sS --max-time 90 "http://$address/v1/call/reserve?namespace=shop" --json '["bob"]' -H 'Idempotency-Key: bob-signs-up'
    says '"duplicate":"users.email"'
    says '"message":"procedures/reserve.lua:1: '
    run 0 console "db:require('tables').users:delete(db, 'ada')"
done
finish
