#!/usr/bin/env bash
# What the commands for apps do for tables, and tables in backups, on one node.
# shellcheck disable=SC2119 # node_start needs no arguments
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
unset FLOTILLA_CERTS
app=$tmp/app

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/certs" >/dev/null
for user in anna dev; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
node_new "$tmp/node" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  tls = { cert_file = '$tmp/certs/node.crt', key_file = '$tmp/certs/node.key', ca_file = '$tmp/certs/ca.crt' }," || die 'init failed'
node_start || die 'the node did not start'
anna() { "$f" --certs "$tmp/anna" "$@"; }
dev() { "$f" --certs "$tmp/dev" "$@"; }

# declare_users TYPE_OF_EMAIL INDEXES
declare_users() {
    echo "return require('flotilla.tables').define {
      users = { key = { 'id' }, fields = { id = 'integer', email = '$1' }, indexes = { $2 } } }" >"$app/tables.lua"
}
mkdir -p "$app/procedures"
echo "return function(tx, from, to, email)
  for id = from + 0, to + 0 do require('tables').users:put(tx, { id = id, email = email or 'e' .. id }) end
end" >"$app/procedures/fill.lua"
echo "return function(tx, email) return require('tables').users.by_email:get(tx, email).id end" >"$app/procedures/find.lua"
unique="by_email = { 'email', unique = true }"

case_of 'the indexes of a new table are ready when its push has ended'
declare_users string "$unique"
run 0 anna app push "$app" -n shop
run 0 anna call -n shop fill 1 700
run 0 anna call -n shop find e7
is 7
for user in anna dev; do run 0 anna user create $user; done
run 0 anna user grant dev push -n shop
until_does dev app history -n shop

case_of "a caller's null neither widens a range, nor is ignored by an update"
mkdir -p "$tmp/nulls/procedures"
echo "return require('flotilla.tables').define {
  t = { key = { 'a', 'b' }, fields = { a = 'integer', b = 'integer', c = 'integer?', d = 'integer?' } } }" >"$tmp/nulls/tables.lua"
echo "return function(tx, range) return require('tables').t:count(tx, range) end" >"$tmp/nulls/procedures/count.lua"
echo "return function(tx, changes, c)
  changes.c = c
  require('tables').t:update(tx, { 1, 2 }, changes)
end" >"$tmp/nulls/procedures/edit.lua"
run 0 anna app push "$tmp/nulls" -n nulls
run 0 anna call -n nulls --json count '[1]'
run 3 anna call -n nulls --json count '[1, null]'
errs 't:count has nil for b'
run 3 anna call -n nulls --json edit '{"c": null, "d": 1}'
errs "t:update would ignore the caller's null for 'c'"
run 0 anna call -n nulls --json edit '{"c": null, "d": 1}' 5

case_of 'the console has the tables'
console() { anna console --eval "db = use 'shop' users = db:require('tables').users $1"; }
run 0 console "users:insert(db, { id = 900, email = 'new' })
  print(users.by_email:get(db, 'new').id, #users:range(db, { from = 699 }), users:delete(db, 900).email)"
says $'900\t3\tnew'
run 1 console "users:update(db, 1, { email = 'e2' })"
errs "users.email must be unique, and another row has 'e2'"

case_of 'only the caller sees the values in an error'
run 3 anna call -n shop fill 800 800 e345
errs "another row has 'e345'"
until_says 'users.email must be unique, and another row has (hidden)' anna app status -n shop
run 1 console "users:insert(db, { id = 'e345', email = 'x' })"
errs "users.id must be an integer, not 'e345'"
until_says 'users.id must be an integer, not (hidden)' cat "$node_dir/log"
run 1 console "db:require('flotilla.keys').decode('e345')"
errs "the key 'e345' is not one"
until_says 'the key (hidden) is not one' cat "$node_dir/log"
run 1 grep e345 "$node_dir/log"

case_of 'a push that would misread rows is refused, also in a namespace without an app'
declare_users integer ''
run 1 dev app push "$app" -n shop
errs "would misread the stored row ('users', 1): users.email must be an integer"
run 0 dev app rollback -n shop --to 0
run 1 dev app push "$app" -n shop
errs 'would misread'

case_of 'a unique index stops at duplicates with an alert, and the advice works'
has_no_alert() { out=$(anna cluster alerts) && [[ $out != *timer* ]]; }
metrics() { curl --noproxy '*' -s "http://$(sed 's/.*http on //' "$node_dir/ready")/metrics"; }
gauge='flotilla_procedure_failing_timers{namespace="shop",procedure=".index_stopped"}'
declare_users string ''
run 0 dev app push "$app" -n shop
run 0 anna call -n shop fill 699 700 e1
run 0 dev app rollback -n shop --to 1
until_says "the rows ('users', 1) and ('users', 700) have the same email" dev app status -n shop
until_says 'the index users.by_email has stopped' anna cluster alerts
says 'app indexes -n shop'
until_says "$gauge 1" metrics
until_says stopped dev app status -n shop
run 1 dev app indexes -n shop
errs "('users', 699)"
errs '2 faults'
run 0 anna call -n shop fill 699 700
run 0 dev app indexes users.by_email -n shop --rebuild
until_does dev app indexes -n shop
says 700
until_does has_no_alert
until_says "$gauge 0" metrics
run 1 dev app indexes nothing -n shop
errs 'no table or index nothing'

case_of 'the command finds a plain write, and repairs a lost state'
run 0 anna kv delete -n shop --parts "('users.by_email', 'e5')" --bypass-indexes
run 1 dev app indexes users -n shop
errs "the row ('users', 5) has no entry"
run 0 anna kv delete -n shop --parts "('.tables', 'users')" --bypass-indexes
run 0 dev app indexes -n shop --rebuild
until_says 5 anna call -n shop find e5
until_does dev app indexes -n shop

case_of 'a restore keeps an index that is ready, and can then change it'
run 0 anna backup create "$tmp/backup"
run 0 anna restore "$tmp/backup" --namespace shop --as copy
run 0 anna call -n copy find e7
state_of() { anna kv get -n "$1" --parts "('.tables', 'users')" -o raw | cksum; }
is_settled_anew() { [ "$(state_of copy)" != "$(state_of shop)" ]; }
until_does is_settled_anew
run 0 anna call -n copy fill 701 701
run 0 anna app indexes -n copy
says 701
declare_users string "by_email = { 'email', 'id' }"
run 0 anna app push "$app" -n copy
until_does anna app indexes -n copy

case_of 'a build goes on in a restored copy'
# No step has the budget to decode this list of 2^19 numbers, so the build stays in the middle of the rows.
echo "return function(tx)
  tx:put(require('flotilla.keys').encode('users', 350.5), string.char(221, 0, 8, 0, 0) .. ('1'):rep(2 ^ 19))
end" >"$app/procedures/block.lua"
run 0 anna app push "$app" -n copy
run 3 anna call -n copy block && errs 'belongs to the table "users"'
sed -i "s/key = { 'id' },/& plain_writes = true,/" "$app/tables.lua"
run 0 anna app push "$app" -n copy
run 0 anna call -n copy block
declare_users string "$unique"
run 0 anna app push "$app" -n copy
until_says "('users', 350.5)" anna app status -n copy
run 0 anna backup create "$tmp/half"
run 0 anna restore "$tmp/half" --namespace copy --as half
run 3 anna call -n half find e7
errs 'is not ready'
run 0 anna call -n half fill 1 1 changed
run 0 anna kv delete -n half --parts "('users', 350.5)" --bypass-indexes
until_does anna app indexes -n half
says 701
run 0 anna call -n half find changed
is 1

case_of 'a rollback, and a push that is repeated, find a row that only the revision before can read'
declare_users 'string?' ''
run 0 anna app push "$app" -n half
run 0 anna console --eval "db = use 'half' db:require('tables').users:insert(db, { id = 800 })"
run 1 anna app rollback -n half
errs "nothing was rolled back: tables.lua would misread the stored row ('users', 800)"
run 0 anna app rollback -n half --force
declare_users string "$unique"
run 1 anna app push "$app" -n half
errs "the new revision is in force, but it misreads the row ('users', 800)"
run 0 anna call -n half fill 800 800
run 0 anna app push "$app" -n half

case_of 'a table is emptied with its indexes'
run 2 dev app truncate users -n shop
errs 'add --yes'
run 1 dev app truncate user -n shop --yes
errs 'never had this table'
run 0 dev app truncate users -n shop --yes
errs "--cancel --job 'truncate users'"
errs '700 rows of users'
until_says 'app.truncate namespace=shop table=users' anna audit list
run 0 anna console --eval "use('shop'):call('.cancel', 'remind', { 'bill' })"
until_says 'app.cancel namespace=shop procedure=remind first=bill' anna audit list
dev call -n shop .tables truncate absent >/dev/null 2>&1
until_says 'app.truncate namespace=shop table=absent' anna audit list
[ "$(grep -c 'dev .*app.truncate namespace=shop table=\(users\|absent\)' <<<"$out")" -ge 2 ] || failed "the user is not named: $out"
until_does dev app indexes -n shop

case_of 'a truncation says that it waits for the end of a pause'
run 0 anna app pause -n shop
dev app truncate users -n shop --yes 2>"$tmp/truncation" &
truncation=$!
until_says 'app resume -n shop' cat "$tmp/truncation"
run 0 anna app resume -n shop
run 0 wait "$truncation"

case_of 'a push says if it changes more indexes than one call can'
# declare_many FIRST_FIELD
declare_many() {
    echo "local t = { key = { 'f1' }, fields = {}, indexes = {} }
      for i = 1, 300 do t.fields['f' .. i] = 'integer' end
      for i = 1, 100 do t.indexes['x' .. i] = { 'f' .. $1 + i, 'f1', 'f2', 'f3', 'f4', 'f5', 'f6', 'f7', 'f8' } end
      return require('flotilla.tables').define { users = t }" >"$app/tables.lua"
}
declare_many 100
run 0 anna app push "$app" -n many
declare_many 200
run 1 anna app push "$app" -n many
errs 'change them in several pushes'
run 0 anna app rollback -n many
run 0 anna app indexes -n many

case_of 'a namespace of Redis has no tables'
run 0 anna namespace create cache --mode redis
run 1 anna app push "$app" -n cache
errs 'tables need a namespace of the mode txn'

finish
