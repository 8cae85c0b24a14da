#!/usr/bin/env bash
# Calls, jobs and indexes copy no value of a tenant out of its rule. All keys begin on store 1, and the tenant belongs on store 2.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
cluster_new "$tmp" 2 "policy = { params = { repair = { replicas = 1 } } }, storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," ||
    die 'init failed'
http_port=$(free_port) app=$tmp/app
sed -i "s/http = .*/http = { address = '127.0.0.1:$http_port', data_api = true },/" "$tmp/1.lua"
for i in 1 2; do cluster_start $i || die "node $i did not start"; done
mkdir -p "$tmp/policy/rules" "$app/procedures"

crm() { "$f" -n crm --timeout 60000 "$@"; }
push_policy() { "$f" policy push "$tmp/policy" --no-preview; }
# push_app INDEXES
push_app() {
    echo "return require('flotilla.tables').define { people = { key = { 'tenant', 'id' }, indexes = { $1 },
      fields = { tenant = 'string', id = 'integer', email = 'string', phone = 'string' } } }" >"$app/tables.lua"
    run 0 crm app push "$app"
}
# post PATH KEY BODY [PARAMETERS]
post() { curl -sS --noproxy '*' "http://127.0.0.1:$http_port/v1/$1?namespace=crm${4-}" -H "Idempotency-Key: $2" --json "$3"; }
has_secret() { { grep -rlsaF secret- "$tmp/$1" || true; } | grep .; }
is_placed() {
    run 0 has_secret 2
    run 1 has_secret 1
}
procedure() { echo "local people = require('tables').people return function(tx, ...) $2 end" >"$app/procedures/$1.lua"; }

procedure add "local tenant, from, to, text = ...
  for id = from, to do people:put(tx, { tenant = tenant, id = id, email = text .. id, phone = text }) end"
procedure show "return tx:add('count', 1), people:get(tx, 'acme', 1)"
procedure find "local row = people.by_email:get(tx, 'acme', 'secret' .. '-1') return tx:add('found', 1), row"
procedure bump "local row = people:get(tx, 'acme', 1) return tx:add('bumps', 1), row"
for kind in read_only snapshot; do
    echo "return { $kind = true, run = function(tx) return tx:get('count'), require('tables').people:get(tx, 'acme', 1) end }" \
        >"$app/procedures/$kind.lua"
done
procedure start "require('flotilla.jobs').start(tx, 'copy', { prefix = 'count', each = 'copy' })"
procedure copy "local row = people:get(tx, 'acme', 1) row.id = 0 people:insert(tx, row)"
procedure reason "return require('flotilla.jobs').get(tx, 'copy').reason"
by_email="by_email = { 'tenant', 'email', unique = true }"
echo "return { prefer_replica = function(store) return store.id == 1 end }" >"$tmp/policy/rules/home.lua"
run 0 push_policy
run 0 "$f" namespace create crm --mode txn --history 300s

case_of 'a new rule must cover an index that is replaced but still written'
push_app "by_email = { 'email', unique = true }"
run 0 crm call add other 1 2 plain
push_app "by_phone = { 'tenant', 'phone', unique = true }"
until_says 'have the same' crm app status
echo "return { scope = { { namespace = 'crm', table = 'people', tenant = 'acme', indexes = { 'by_email', 'by_phone' } },
  { namespace = 'crm', prefix = 'eu/' } }, may_hold = function(store) return store.id == 2 end }" >"$tmp/policy/rules/acme.lua"
run 1 push_policy
errs 'the replaced index people.by_email (email; unique)'
push_app "$by_email"
until_does push_policy
until_does sh -c "! '$f' policy rules -o json | grep '\"holds\": false'"
run 0 crm call add acme 1 600 secret-
is_placed

case_of 'the reply of a call that begins outside of the rule'
run 0 crm call show
says secret-1
is_placed

case_of 'the records of HTTP'
until_says secret-1 post call/show show '[]'
run 0 post call/show show '[]'
says RESULT_LOST
run 0 crm kv get count
says 2
for name in bump find; do # their first key is under the rule
    until_says secret-1 post "call/$name" "$name" '[]'
    run 0 post "call/$name" "$name" '[]'
    says '[1,{'
    says secret-1
done
for name in read_only snapshot; do
    until_says secret-1 post "call/$name" "$name" '[]' '&home=count'
    run 0 post "call/$name" "$name" '[]' '&home=count'
    says RESULT_LOST
done
is_placed
run 0 crm kv put eu/anna secret-anna
run 0 post txn outside '{"reads": [{"key": "eu/anna"}], "writes": [{"add": "count"}, {"add": "eu/count"}]}'
says 'begin the writes with a key under that rule'
for _ in 1 2; do
    until_says secret-anna post txn inside '{"reads": [{"key": "eu/anna"}], "writes": [{"add": "eu/count"}, {"add": "count"}]}'
done
is_placed

case_of 'the error of a job'
run 0 crm call start
until_says '(hidden)' crm call reason
is_placed

case_of 'a build that stops at duplicates, and the removal of its index'
push_app "$by_email, by_phone = { 'tenant', 'phone', unique = true }"
until_says stopped crm app status
push_app "$by_email"
until_does sh -c "! '$f' -n crm app status | grep removing"
is_placed

case_of 'a rebuild'
run 0 crm app indexes people.by_email --rebuild
until_does sh -c "! '$f' -n crm app status | grep building"
run 0 crm app indexes
is_placed

finish
