#!/usr/bin/env bash
# `flotilla app timers`, and what an operator sees of a job that fails, on one node with users.
# shellcheck disable=SC2119 # node_start needs no arguments
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
unset FLOTILLA_CERTS

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/certs" >/dev/null
for user in anna dev web; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
node_new "$tmp/node" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  tls = { cert_file = '$tmp/certs/node.crt', key_file = '$tmp/certs/node.key', ca_file = '$tmp/certs/ca.crt' }," || die 'init failed'
node_start || die 'the node did not start'
anna() { "$f" --certs "$tmp/anna" "$@"; }
timers() { "$f" --certs "$tmp/dev" app timers -n shop "$@"; }
procedure() { echo "local jobs = require 'flotilla.jobs' return function(tx, a, b) $2 end" >"$tmp/shop/procedures/$1.lua"; }

mkdir -p "$tmp/shop/procedures"
procedure hold "for i = 1, a do tx:schedule(('hold/%04d'):format(i), '1h', 'release') end jobs.every(tx, 'report', '10m', 'broken')"
procedure release ''
procedure broken "error 'broken'"
procedure break_soon "tx:schedule('soon', 0, 'broken')"
procedure start "for i = 1, 9 do tx:put('price/' .. i, i == 7 and 'free' or i) end jobs.start(tx, a, { prefix = 'price/', each = 'raise' })"
procedure raise 'tx:put(a, b + 1)'
run 0 anna app push "$tmp/shop" -n shop
for user in anna dev web; do run 0 anna user create $user; done
run 0 anna user grant web call -n shop
run 0 anna user grant dev push -n shop
until_says 'no timers' timers

case_of 'the right push is needed'
run 1 "$f" --certs "$tmp/web" app timers -n shop -o raw
errs 'flotilla user grant web push -n shop'
run 1 "$f" --certs "$tmp/web" app timers -n shop --job reprice --cancel
errs 'flotilla user grant web push -n shop'

case_of 'timers are listed in pages, and counted'
run 0 anna call -n shop hold 2500
run 0 timers -o raw
[ "$(wc -l <<<"$out")" = 2501 ] || failed 'a program does not get all timers'
run 0 timers -o raw --limit 100
[ "$(wc -l <<<"$out")" = 100 ] || failed 'not 100 timers'
errs 'from the key hold/0101'
run 0 timers --from hold/2500 -o raw
[ "$(cut -f1,2,4,5 <<<"$out" | tr '\t\n' ' ;')" = 'hold/2500 release  0;report broken 600 0;' ] || failed "other timers: $out"
run 0 timers --count -o raw
[ "$(cut -f1-3 <<<"$out" | tr '\t\n' ' ;')" = 'broken 1 0;release 2500 0;' ] || failed "other counts: $out"
run 0 anna call -n shop break_soon
until_says soon timers --failing

case_of 'a job names the key at which it fails'
run 0 anna call -n shop start reprice
until_says failing timers --jobs -o raw
says 'price/7'
says 'procedures/raise.lua:1: attempt to perform arithmetic'
until_says "the job 'reprice' fails at the key 'price/7'" anna app status -n shop
run 0 anna kv put -n shop price/7 0
until_says 'done' timers --job reprice -o raw

case_of 'cancelling'
run 2 timers --cancel
errs '--cancel needs'
run 0 timers hold/0001 --cancel -o raw
run 1 timers hold/0001 --cancel
errs 'there is no such timer'
errs '--job NAME'
run 0 timers --prefix hold/ --cancel -o json
says 2499
run 0 timers --procedure broken --cancel -o json
says 2
run 0 timers --job reprice --cancel
run 0 timers
is 'no timers'

case_of 'other namespaces'
run 1 anna app timers -n default -o raw
errs 'only namespaces of the modes txn and redis'
run 0 anna namespace create empty --mode txn
until_says 'no timers' anna app timers -n empty

finish
