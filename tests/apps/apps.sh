#!/usr/bin/env bash
# The commands for apps, their rights, and apps in backups, on one node that encrypts.
# shellcheck disable=SC2119 # node_start needs no arguments
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
unset FLOTILLA_CERTS
shop=$tmp/shop

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/certs" >/dev/null
for user in anna dev web; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
node_new "$tmp/node" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  tls = { cert_file = '$tmp/certs/node.crt', key_file = '$tmp/certs/node.key', ca_file = '$tmp/certs/ca.crt' }," || die 'init failed'
node_start || die 'the node did not start'
anna() { "$f" --certs "$tmp/anna" "$@"; }
dev() { "$f" --certs "$tmp/dev" "$@"; }
web() { "$f" --certs "$tmp/web" "$@"; }
version() { echo "return function() return $1 end" >"$shop/procedures/version.lua"; }

case_of 'an app that does not load is refused, and leaves no namespace'
run 0 "$f" app new "$shop"
if command -v busted >/dev/null; then
    run 0 "$f" app test "$shop"
    says '3 successes'
else
    echo 'SKIP: busted is missing, so the spec of a new app was not run'
fi
version '1 +'
run 1 "$f" app check "$shop"
errs 'procedures/version.lua:1:'
run 1 anna app push "$shop" -n shop
errs 'procedures/version.lua:1:'
run 1 anna app history -n shop
errs 'there is no namespace "shop"'
run 2 "$f" app check "$tmp"
errs 'flotilla app new'

case_of 'the first push'
version 1
run 0 "$f" app check "$shop"
run 2 anna app push "$shop"
errs '-n NAME'
run 1 anna app push "$shop" -n default
errs 'apps need txn'
run 0 anna app push "$shop" -n shop -m first
says 'Revision 1 is in force on 1 node'
run 0 anna app push "$shop" -n shop
says 'Nothing to push'
run 1 anna app rollback -n shop
errs '--to 0'

case_of 'rights'
run 0 anna namespace create other --mode txn
for user in anna dev web; do run 0 anna user create $user; done
run 0 anna user grant dev push -n shop
run 0 anna user grant web call -n shop
says 'call shop'
until_does dev app history -n shop
for words in "push $shop" "diff $shop" "pull $tmp/no" history rollback nodes status; do
    # shellcheck disable=SC2086 # several words
    run 1 dev app $words -n other
    errs 'flotilla user grant dev push -n other'
done
run 1 web app pull "$tmp/no" -n shop
run 0 web call -n shop version
is 1
run 3 web kv get -n shop key
run 0 anna call -n shop sign_up ada ada@example.com --parts --home "('users', 'ada')"
run 0 anna user grant web read -n shop --parts --prefix "('users', 'ada')"
until_does web kv get -n shop --parts "('users', 'ada')"
run 3 web kv get -n shop --parts "('users', 'adam')"
run 0 web kv dump -n shop --parts --prefix "('users', 'ada')"
errs 'you may not list them'
run 0 anna user revoke web read -n shop --parts --prefix "('users', 'ada')"
run 3 dev call -n shop version
errs 'flotilla user grant dev call -n shop'
run 3 web call -n shop --json .module '"procedures.version"' '[]' '[]'
errs 'flotilla user grant web push -n shop'
run 0 dev call -n shop --json .module '"procedures.version"' '[]' '[]'
is 1
until_says 'shop: revision 1 on store 1' dev app status -n shop
run 1 dev app status
errs "name one with -n, or an administrator allows it with flotilla user grant dev push -n '*'"

case_of 'a user who may only push changes the app'
version '2 +'
run 1 dev app push "$shop" -n shop
errs 'procedures/version.lua:1:'
[[ $err != *'changed  '* ]] || failed "a refused push lists changes: $err"
version 2
mkdir "$shop/lib"
printf 'return [[%100000s]]\n' '' >"$shop/lib/large.lua"
run 1 dev app diff "$shop" -n shop
says '+return function() return 2 end'
run 0 dev app push "$shop" -n shop -m second
errs 'changed  procedures/version.lua'
says 'Revision 2'
run 0 dev app rollback -n shop
says 'Revision 3 is in force on 1 node: rollback to 1'
run 0 dev app diff 1 3 -n shop
run 0 dev app pull "$tmp/second" -n shop --revision 2
run 0 dev app diff "$tmp/second" "$shop" -n shop
mv "$tmp/second/procedures/count.lua" "$tmp/count.lua"
run 2 dev app pull "$tmp/second" -n shop
errs 'name a new folder'
[ ! -e "$tmp/second/procedures/count.lua" ] || failed 'a refused pull has written a file'
mv "$tmp/count.lua" "$tmp/second/procedures"
run 0 dev app history -n shop
says 'user:dev'
until_says 'app.push' anna audit list
says 'message=second'

case_of 'a backup has the apps, and the rights to them'
run 0 dev app rollback -n shop --to 2
run 0 anna backup create "$tmp/backup"
run 0 anna namespace drop shop --yes
run 0 anna restore "$tmp/backup" --namespace shop
run 0 anna restore "$tmp/backup" --namespace shop --as copy
for name in shop copy; do
    run 0 anna app diff "$shop" -n $name
    run 0 anna app history -n $name
    says 'restored from a backup'
    run 0 anna call -n $name version
    is 2
done
run 0 anna cluster open --yes && run 0 anna cert unrevoke dev && run 0 anna cert unrevoke web
run 0 anna restore "$tmp/backup" --users
run 0 anna user list
says 'push shop'
says 'call shop'
until_does dev app history -n shop

case_of 'a new app keeps digits and nulls, and its namespace keeps its settings'
mkdir -p "$tmp/bank/procedures" "$tmp/bank/lib"
echo "return function(tx, id, row) tx:put('account/' .. id, json.encode(row)) end" >"$tmp/bank/procedures/open.lua"
run 0 anna app push "$tmp/bank" -n bank
run 0 anna call -n bank --json open 4000123412341231 '[1,null]'
run 0 anna kv get -n bank account/4000123412341231 -o raw
is '[1,null]'
echo 'return { exact_numbers = false }' >"$tmp/bank/app.settings.lua"
run 0 anna app push "$tmp/bank" -n bank
errs 'added    app.settings.lua'
rm "$tmp/bank/app.settings.lua"
run 0 anna app push "$tmp/bank" -n bank
errs 'kept     exact_numbers = false'
run 0 anna app diff "$tmp/bank" -n bank

case_of 'a procedure that reads a snapshot gets a history, or a warning'
echo "return { snapshot = true, run = function(tx) return #tx:scan() end }" >"$tmp/bank/procedures/count.lua"
run 0 anna app push "$tmp/bank" -n books
errs 'a history of 5m'
run 0 anna app push "$tmp/bank" -n bank
errs 'procedures/count.lua reads a snapshot'
errs 'flotilla namespace alter bank --history 5m'
run 0 anna call -n books --timeout 30000 count
is 0

case_of "the console has the app's modules"
cat >"$tmp/bank/lib/stock.lua" <<'LUA'
local Shelf = {}
function Shelf:take(tx, item, count)
  if count > 5 then return nil, 'too many' end
  return tx:add(self.prefix .. item, -count)
end
return { encode = json.encode, limits = { cart = 7 }, shelf = setmetatable({ prefix = 'shelf/' }, { __index = Shelf }) }
LUA
run 0 anna app push "$tmp/bank" -n books
stock() { anna console --eval "db = use 'books' stock = db:require 'lib.stock' $1"; }
run 0 stock "print(stock.limits.cart, stock.absent, stock.shelf:take(db, 'pear', 2), stock.shelf:take(db, 'pear', 6))"
says $'7\tnil\t-2\tnil\ttoo many'
run 0 stock "print(db:get 'shelf/pear', db:require('flotilla.keys').decode(db:require('flotilla.keys').encode('a', 5)))"
says $'-2\ta\t5'
run 0 stock 'print(stock.encode { city = db.null })'
says '{"city":null}'
run 0 stock "return db:require 'flotilla.keys'"
says decode
run 1 stock 'stock.shelf:take(db, print)'
errs 'a function cannot be sent'

case_of 'only procedures see timers, and a backup keeps them'
echo "return function(tx, key, delay) tx:schedule(key, delay, 'ring', key) end" >"$shop/procedures/set.lua"
echo "return function(tx, key) tx:put('rang/' .. key, '') end" >"$shop/procedures/ring.lua"
echo 'return function(tx, key) return tx:cancel(key) end' >"$shop/procedures/cancel.lua"
run 0 anna app push "$shop" -n shop
run 0 anna kv put both value -n shop
for key in alone both; do run 0 anna call set $key 1h -n shop; done
run 1 anna kv get alone -n shop
[ "$(anna kv scan -n shop --keys-only | grep -v '^(')" = $'key\nboth' ] || die 'a scan sees a timer'
[ "$(anna kv dump -n shop --no-timers 2>&1 | grep -c alone)" = 0 ] || die 'a dump sees a timer'
run 0 anna call set soon 2s -n shop
run 0 anna backup create "$tmp/timers"
run 0 anna restore "$tmp/timers" --namespace shop --as timers
until_does anna kv get rang/soon -n timers
for key in alone both; do
    run 0 anna call cancel $key -n timers
    says true
done

finish
