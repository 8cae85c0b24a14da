#!/usr/bin/env bash
# Tests transactions, expiry, leases, locks and elections with the command line and the console.
# shellcheck source=../setup.sh disable=SC2016 # the commands under a lock expand their own variables
. "$(dirname "$0")/../setup.sh"
app() { "$f" -n app "$@"; }
is_gone() { app kv get "$1"; [ $? = 1 ]; }
has_ended() { ! grep -qs '^State:.[^Z]' "/proc/$1/status"; }
lua() { "$f" console --eval "local db = use 'app'; $1"; }
clean_up() { jobs -pr | xargs -r kill; }

cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
until_does "$f" namespace create app --mode txn
until_does app region split m

case_of transactions
run 0 app txn if-absent ada put ada 100 put zoe 0
run 0 app txn if-value ada 100 subtract ada 30 add zoe 30 scan '' -o json
says '"70"'
run 1 app txn get ada if-exists ada delete ada if-absent zoe
errs 'if-absent "zoe" is false'
run 1 app txn if-version ada 0 delete ada
run 0 app txn if-version nobody 0
run 0 lua "db:transaction(function(tx) tx:check('nobody', { version = 0 }) end)"
run 0 app kv increment ada --by -71
is -1
run 3 app kv increment zoe --by 9223372036854775807
run 0 app kv put text abc
run 3 app kv increment text
run 2 app txn put ada
run 2 app txn remove ada
run 3 "$f" kv put k v --ttl 1s
errs '--mode txn'

case_of 'expiry and leases'
run 2 app kv put k v --ttl 0
run 2 app kv put k v --ttl 10
run 0 app kv put brief v --ttl 100ms
run 0 app lease grant worker --ttl 1h
token=$out
run 1 app lease grant worker --ttl 1h
run 0 app kv put address v --lease worker
run 0 app lease renew worker --ttl 2h --token "$token"
run 1 app lease revoke worker --token 1
run 1 app lease revoke text
run 0 app lease show worker
says "$token"
run 0 app lease revoke worker
until_does is_gone address
until_does is_gone brief
run 1 app kv put address v --lease worker

case_of 'a time to live is read, set, kept and removed'
minutes() { app kv ttl "$@" -o json | jq '.ttl_ms | if . then . / 60000 | round else "never" end' -r; }
lives() { run 0 minutes "${@:2}"; is "$1"; }
run 1 app kv ttl a/hits
run 1 app kv expire a/hits --never
run 0 app kv increment a/hits --ttl 10m --keep-ttl
run 0 app kv increment a/hits --ttl 20m --keep-ttl
run 0 app kv put a/hits 5 --keep-ttl
run 0 app txn put a/hits 6 put a/new 1 --keep-ttl
lives 10 a/hits
run 0 app kv ttl a/new
is never
run 0 app kv expire a/hits --ttl 5m
lives 5 a/hits
run 2 app kv expire a/hits
run 0 app kv cas a/lease --expect 0 v --ttl 30m
run 1 app kv cas a/lease --expect 0 v --ttl 40m
errs 'its current version'
run 0 app kv expire a/new --lease a/lease
lives 30 a/new
run 0 app kv put a/stays v --ttl 1h
run 0 app kv expire a/stays --never

case_of 'a dump keeps expiry'
until_does "$f" namespace create copy --mode txn
run 0 app kv dump --no-expiry --prefix a/
[[ $out != *expires_ms* ]] || failed 'a dump with --no-expiry has one'
app kv dump --prefix a/ >"$tmp/dump"
echo '{"key_text":"a/past","value_text":"","expires_ms":1}' >>"$tmp/dump"
run 0 "$f" -n copy kv load "$tmp/dump"
errs '1 rows had expired'
lives 5 a/hits -n copy
lives 30 a/new -n copy
lives never a/stays -n copy
run 1 "$f" -n copy kv get a/past
run 1 "$f" -n copy kv load --cas "$tmp/dump"
errs '4 versioned keys already existed'
run 3 "$f" kv load "$tmp/dump"
errs 'its key expires, which needs a namespace of the mode txn'
run 0 "$f" kv load --no-expiry "$tmp/dump"
# of rows with the same key the last one wins, with or without an expiry
for ((i = 0; i < 1200; i++)); do
    printf '{"key_text":"k%d","value_text":"%d"' $((i % 601)) $i
    ((i % 3 == 0)) && echo '}' || echo ",\"expires_ms\":$((EPOCHSECONDS + 3600))000}"
done >"$tmp/mixed"
run 0 "$f" -n copy kv load "$tmp/mixed"
run 0 jq -sc '[length, (map(.value | @base64d | tonumber) | min), (map(select(.expires_ms)) | length)]' <("$f" -n copy kv dump --expiry --prefix k)
is '[601,599,401]'
echo '{"key_text":"far","value_text":"","expires_ms":9000000000000000}' >"$tmp/far"
run 3 "$f" -n copy kv load "$tmp/far"
errs 'ten years'

case_of 'no command bypasses the indexes of a table'
mkdir -p "$tmp/crm/procedures"
echo "return require('flotilla.tables').define { notes = { key = { 'id' }, fields = { id = 'string' } },
  users = { key = { 'name' }, fields = { name = 'string', email = 'string' }, indexes = { by_email = { 'email', unique = true } } } }" \
    >"$tmp/crm/tables.lua"
echo "return function(tx, name, email) require('tables').users:insert(tx, { name = name, email = email })
  require('tables').notes:put(tx, { id = name }) end" >"$tmp/crm/procedures/add.lua"
until_does "$f" app push -n crm "$tmp/crm"
until_does "$f" call -n crm add ada ada@example.org
"$f" kv dump -n crm >"$tmp/whole"
"$f" kv dump -n crm --parts --prefix "('users')" >"$tmp/users"
row="('users', 'eve')"
refused() { run 3 "$f" -n crm "$@" --parts && errs 'it belongs to the table "users"'; }
refused kv put "$row" v
refused kv cas "$row" --expect 0 v
refused kv increment "$row"
refused kv expire "('users.by_email', 'ada@example.org')" --ttl 1s
refused kv delete "('.tables', 'users')"
refused txn put "('other')" v delete "$row"
for prefix in "('users')" "('users', 'ada')" "('users.by_email')" "('.tables')"; do refused kv delete --prefix "$prefix"; done
refused kv delete --from "('u')"
for write in "db:put(keys.encode('users', 'eve'), 'v')" "db:delete(keys.encode('.tables', 'users'))"; do
    run 1 "$f" console --eval "local db = use 'crm' $write" && errs 'belongs to the table "users"'
done
run 0 "$f" console --eval "use('crm'):delete(keys.encode('notes', 'eve'))"
run 0 "$f" -n crm txn --parts get "$row" put "('users2', 1)" v
run 0 "$f" -n crm kv delete --parts --prefix "('users2')"
bypass() { run 0 "$f" -n crm "$@" --parts --bypass-indexes; }
bypass kv cas "$row" --expect 0 1
bypass kv put "$row" 2
bypass kv increment "$row"
bypass kv delete "$row"
bypass txn put "$row" v
run 0 "$f" kv delete -n crm --parts --prefix "('users')" --bypass-indexes
run 0 "$f" kv delete -n crm --parts --prefix "('users.by_email')" --bypass-indexes
run 3 "$f" kv load -n crm "$tmp/users"
errs 'it belongs to the table "users"'
run 0 "$f" kv load -n crm <("$f" kv dump -n crm --parts --prefix "('notes')")
errs '1 rows in'
run 0 "$f" kv load -n crm --bypass-indexes "$tmp/users"
run 1 "$f" app indexes -n crm
run 0 "$f" app indexes -n crm --rebuild
until_does "$f" app indexes -n crm
run 3 "$f" call -n crm add eve ada@example.org && errs 'must be unique'

case_of 'a copy gets right indexes, although its dump lacks an entry'
until_does "$f" namespace create crm-copy --mode txn
entry=$("$f" kv dump -n crm --parts --prefix "('users.by_email')" | jq -r .key)
run 0 "$f" kv load -n crm-copy <(jq -c --arg entry "$entry" 'select(.key != $entry) | del(.dump)' "$tmp/whole")
errs '4 rows in'
until_does "$f" app push -n crm-copy "$tmp/crm"
until_does "$f" app indexes -n crm-copy
run 3 "$f" call -n crm-copy add eve ada@example.org && errs 'must be unique'

case_of 'a dump does not drop timers silently'
echo "return function(tx) tx:schedule('later', '1h', 'add', 'bob', 'bob@example.org') end" >"$tmp/crm/procedures/plan.lua"
until_does "$f" app push -n crm "$tmp/crm"
until_does "$f" call -n crm plan
run 3 "$f" kv dump -n crm
errs 'the app has timers'
run 0 "$f" kv dump -n crm --from m
run 0 "$f" kv dump -n crm --no-timers

case_of 'nor unfinished jobs'
echo "return function(tx) require('flotilla.jobs').start(tx, 'stuck', { prefix = '', each = 'fail' }) end" >"$tmp/crm/procedures/start.lua"
echo "return function() error 'no' end" >"$tmp/crm/procedures/fail.lua"
until_does "$f" app push -n crm-copy "$tmp/crm"
run 0 "$f" kv dump -n crm-copy
until_does "$f" call -n crm-copy start
run 3 "$f" kv dump -n crm-copy
errs 'the app has unfinished jobs'
# This job is built in. It cannot finish, because its keys are those of a table.
echo "local users = require('flotilla.keys').encode 'users'
return function(tx) require('flotilla.jobs').delete_range(tx, 'stuck', { prefix = users, replace = true }) end" \
    >"$tmp/crm/procedures/start.lua"
until_does "$f" app push -n crm-copy "$tmp/crm"
until_does "$f" call -n crm-copy start
run 3 "$f" kv dump -n crm-copy
errs 'the app has unfinished jobs'

case_of 'the console changes no tables, because it cannot check their rows'
run 0 "$f" console --eval "admin.app.rollback { namespace = 'crm' }"
sed -i "s/id = 'string'/&, text = 'string?'/" "$tmp/crm/tables.lua"
until_does "$f" app push -n crm "$tmp/crm"
run 1 "$f" console --eval "admin.app.rollback { namespace = 'crm' }" && errs 'use flotilla app rollback --to'
run 1 "$f" console --eval "admin.app.push { namespace = 'crm', files = admin.app.revision('crm', 1).files }"
errs 'use flotilla app push DIR -n crm'

case_of 'the expiry of a transaction applies to its additions'
run 0 "$f" -n crm txn add hits 1 --ttl 1h
run 0 "$f" -n crm kv ttl hits
[[ $out != never ]] || failed 'the key is permanent'
run 2 "$f" -n crm txn delete hits --ttl 1h

case_of 'a lock has one holder, with a growing token'
holders=()
for _ in 1 2 3 4; do
    "$f" -n app lock job -- sh -c 'mkdir "$0/held" && echo "$FLOTILLA_LOCK_TOKEN" >>"$0/tokens" && sleep 0.1 && rmdir "$0/held"' "$tmp" 2>/dev/null &
    holders+=($!)
done
for holder in "${holders[@]}"; do run 0 wait "$holder"; done
run 0 sort -cu "$tmp/tokens"
run 0 app lock job -- sh -c '"$0" -n app txn if-version "$FLOTILLA_LOCK" "$FLOTILLA_LOCK_TOKEN" put fenced v' "$f"
run 7 app lock job -- sh -c 'exit 7'
run 127 app lock job -- "$tmp/missing"
run 0 is_gone job

case_of 'a lost lock ends the command and its children'
"$f" -n app lock job --ttl 3s -- sh -c 'trap "" TERM; sleep 100 & echo $! >"$0/child"; wait' "$tmp" 2>/dev/null &
until_does test -s "$tmp/child"
run 0 app lease revoke job
run 3 wait $!
until_does has_ended "$(cat "$tmp/child")"

case_of 'no child of the command works without the lock'
cat >"$tmp/worker" <<'END'
trap 'sleep 0.3; "$1" -n app kv get job >"$0.holder"; exit' TERM
echo $$ >"$0.pid"
for _ in $(seq 600); do sleep 0.1 & wait; done
END
start_worker() {
    rm -f "$tmp/worker.pid"
    "$f" -n app lock job -- sh -c 'bash "$@"; :' sh "$tmp/worker" "$f" 2>/dev/null &
    until_does test -s "$tmp/worker.pid"
    worker=$(cat "$tmp/worker.pid")
}
start_worker
kill -TSTP $!
until_does grep -q '^State:.T' "/proc/$worker/status"
until_does grep -q '^State:.T' "/proc/$!/status"
kill -CONT $!
kill $!
run 143 wait $!
run 0 grep process "$tmp/worker.holder"
start_worker
kill -KILL $!
until_does has_ended "$worker"
run 0 app lease revoke job
run 0 app lock job -- sh -c '(sleep 0.2; touch "$0/spared") &' "$tmp" </dev/null
until_does test -e "$tmp/spared"

case_of 'an election'
"$f" -n app elect leader one -- sh -c ': >"$0/leads"; exec sleep 100' "$tmp" &
one=$!
until_does test -e "$tmp/leads" # the key is there earlier, while a signal would still end the wait with 130
until_says one app kv get leader
run 1 app elect leader two --wait 50ms
"$f" -n app elect leader two >"$tmp/token" 2>/dev/null &
kill $one
run 143 wait $one
until_does test -s "$tmp/token"
run 0 lua "return db:leader 'leader'"
says two
kill $!
run 0 wait $!
run 0 is_gone leader

case_of 'a standby outlasts an outage'
run 0 app lease grant leader --ttl 1h
"$f" -n app elect leader standby --timeout 2000 -- true 2>"$tmp/said" &
until_does grep 'is held' "$tmp/said"
kill -STOP "${cluster_pids[1]}"
until_does grep -v 'is held' "$tmp/said"
kill -CONT "${cluster_pids[1]}"
run 0 app lease revoke leader
run 0 wait $!

case_of 'Ctrl-C ends a wait for a node that hangs'
run 0 app lease grant active --ttl 1h
"$f" -n app lock active --timeout 600000 -- true 2>"$tmp/hung" &
until_does grep 'is held' "$tmp/hung"
kill -STOP "${cluster_pids[1]}"
sleep 0.6 # so that it is in a call that the node has not answered
kill -INT $!
until_does has_ended $!
kill -CONT "${cluster_pids[1]}"
run 130 wait $!

case_of 'a standby starts while the cluster is down'
cluster_kill 1
"$f" -n app elect early one -- true 2>"$tmp/one" &
one=$!
"$f" -n app elect early two -- true 2>"$tmp/two" &
until_does grep 'waiting without a time limit' "$tmp/one"
until_does grep 'waiting without a time limit' "$tmp/two"
kill -INT $!
run 130 wait $!
run 4 app lock early --wait 200ms -- true
errs 'until a node answers'
cluster_start 1 || die 'the node did not start'
run 0 wait $one

case_of 'the console'
run 0 lua "return db:transaction(function(tx)
  tx:put('b', 1); tx:add('b', 2); tx:delete 'text'; tx:add('zoe', 1)
  local seen = ''
  for _, row in ipairs(tx:scan { reverse = true, limit = 3 }) do seen = seen .. row.key .. '=' .. row.value .. ' ' end
  return seen
end)"
says 'zoe=31 fenced=v b=3 '
run 0 lua "return db:transaction(function(tx)
  if tx:get 'b' == '3' then db:increment 'b'; error 'from an outdated read' end
  return 'b is ' .. tx:get 'b'
end)"
says 'b is 4'
for write in "db:put('never', 1, 5000)" "db:cas_put('never', 0, 1, 5000)" "db:increment('never', 1, 5000)"; do
    run 1 lua "$write"
    errs 'a table with: ttl_ms'
done
run 1 lua "db:transaction(function(tx) tx:put('never', ''); error 'given up' end)"
errs 'given up'
run 0 lua "db:transaction(function(tx) tx:put('never', ''); return false, 'refused' end); return 1"
run 1 lua "local l = db:lock 'job'; l:renew(); l:revoke(); db:transaction(function(tx) tx:check_lease(l); tx:put('never', '') end)"
errs 'the condition on "job" is false'
run 1 lua "db:transaction(function(tx) tx:check('a\\nb', { exists = true }); tx:put('never', '') end)"
errs 'the condition on "a\nb" is false'
run 1 lua "db:lock 'a\\nb'; db:lock('a\\nb', { wait_ms = 0 })"
errs 'the key "a\nb" is held'
run 1 lua "db:put('never', '', { ttl = 1 })"
errs 'only: ttl_ms lease'
run 0 is_gone never
run 0 lua "local l = db:lease(); db:put('attached', '', { lease = l }); l:revoke(); db:lock('job', { ttl_ms = 100 }); db:lock 'job'"
until_does is_gone attached
run 0 lua "local function minutes(key) return math.floor(db:ttl(key) / 60000 + 0.5) end
  for i = 1, 2 do db:increment('calls', 1, { ttl_ms = i * 60000, keep = true }) end
  db:put('calls', 7, { keep = true }); assert(minutes 'calls' == 1)
  db:expire('calls', { lease = db:lease { ttl_ms = 180000 } }); assert(minutes 'calls' == 3)
  db:transaction(function(tx) tx:add('calls', 1); tx:expire('calls', { ttl_ms = 240000 }); assert(tx:ttl 'calls' == 240000) end)
  assert(db:transaction(function(tx) tx:put('seen', ''); return tx:ttl 'calls' end) > 200000)
  db:expire 'calls'; assert(db:ttl 'calls' == math.huge and db:ttl 'never' == nil and db:get 'calls' == '8')
  db:cas_put('once', 0, 'a', { ttl_ms = 120000 }); assert(minutes 'once' == 2 and not pcall(db.cas_put, db, 'once', 0, 'b'))
  return db:transaction(function(tx) return tx:get_many { 'calls', 'never' } end).calls"
is 8
run 0 lua "db:transaction(function(tx) for i = 1, 10000 do tx:put(('%064d'):format(i), i) end end); return db:get(('%064d'):format(1e4))"
is 10000
run 1 lua "db:cas_put('absent', 117867253712945153, 'a')" # a rounded version must not count as 0
errs 'version must be a whole number'
run 1 lua "db:cas_put('absent', false, 'a')" # it must not write without a condition
errs 'a check needs version'
run 0 is_gone absent

case_of 'a dump fails if it cannot learn of timers'
mkdir -p "$tmp/policy/lib"
echo "-- flotilla: lib/app_timers.lua
return { list = function() error('UNAVAILABLE: no leader', 0) end }" >"$tmp/policy/lib/app_timers.lua"
run 0 "$f" policy push "$tmp/policy" --yes --no-preview
run 3 "$f" kv dump -n crm-copy --timeout 2000
errs 'they cannot be listed' && errs 'with --no-timers'
run 0 "$f" kv dump -n crm-copy --no-timers
finish
