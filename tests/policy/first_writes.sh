#!/usr/bin/env bash
# Writes that follow the creation of a namespace, or a push, at once. All keys begin on store 1, and secrets belong on store 2.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
cluster_new "$tmp" 2 "policy = { params = { repair = { replicas = 1 } } }, storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," ||
    die 'init failed'
http_port=$(free_port) redis_port=$(free_port)
sed -i "s/http = .*/http = { address = '127.0.0.1:$http_port', data_api = true },/
    s/^  init = /  redis = { address = '127.0.0.1:$redis_port', databases = { 'tenant-redis' } },\n&/" "$tmp/1.lua"
for i in 1 2; do cluster_start $i || die "node $i did not start"; done
mkdir -p "$tmp/policy/rules" "$tmp/app/procedures"

# rule NAME SCOPE STORE: only that store may hold the keys
rule() { echo "return { scope = $2, may_hold = function(store) return store.id == $3 end }" >"$tmp/policy/rules/$1.lua"; }
push() { run "$1" "$f" policy push "$tmp/policy" --no-preview "${@:2}"; }
redis() { (exec 3<>"/dev/tcp/127.0.0.1/$redis_port" && printf '%s\r\n' "$*" >&3 && head -1 <&3); }
has() { { grep -rlsaF "$2" "$tmp/$1" || true; } | grep .; }
# is_placed VALUE
is_placed() {
    run 0 has 2 "$1"
    run 1 has 1 "$1"
}

case_of 'a push waits for its empty scopes'
echo "return { prefer_replica = function(store) return store.id == 1 end }" >"$tmp/policy/rules/home.lua"
rule tenants "{ namespace = 'tenant-*' }" 2
rule eu "{ prefix = 'eu/' }" 2
push 0
run 0 "$f" kv put eu/anna secret-after-a-push
is_placed secret-after-a-push

case_of 'the first write waits, in each mode'
for mode in strong txn hash eventual; do
    run 0 "$f" namespace create "tenant-$mode" --mode $mode
    run 0 "$f" -n "tenant-$mode" --timeout 60000 kv put k "secret-$mode"
    is_placed "secret-$mode"
done

case_of 'so does a call'
echo "return function(tx, value) tx:put('k', value) end" >"$tmp/app/procedures/save.lua"
run 0 "$f" namespace create tenant-app --mode txn
run 0 "$f" -n tenant-app app push "$tmp/app"
run 0 "$f" -n tenant-app --timeout 60000 call save secret-call
is_placed secret-call

case_of 'so do Redis, and HTTP with its records'
run 0 "$f" namespace create tenant-redis --mode redis
until_says +OK redis set k secret-redis
is_placed secret-redis
run 0 "$f" namespace create tenant-http --mode txn
until_does curl -fsS -X PUT "http://127.0.0.1:$http_port/v1/keys/k?namespace=tenant-http" -H 'Idempotency-Key: first' -d secret-http
is_placed secret-http

case_of 'a copy has the rules of its origin'
run 0 "$f" admin namespace.create name=old origin=default
run 0 "$f" -n old --timeout 60000 kv put eu/anna secret-copy
is_placed secret-copy

case_of 'a namespace that cannot leave a forbidden store takes no writes, until it is admitted'
rule vault "{ namespace = 'vault' }" 9
push 0
run 1 "$f" namespace create vault --wait
errs 'takes no writes, because'
run 3 "$f" -n vault --timeout 60000 kv put k v
errs 'that cannot move: rules/vault.lua:1: 1 voters are needed'
run 0 "$f" namespace waiting
says 'rule vault forbids store'
run 0 "$f" namespace admit vault
until_does "$f" -n vault kv put k v

case_of 'a push names a scope whose rows have yet to move, which stays writable'
until_does bash -c "'$f' policy rules -o json | grep -q 'misplaced_with_rows\": *1'"
rule other "{ prefix = 'other/' }" 2
push 0
errs 'rule vault (vault): rows have yet to leave forbidden stores'
run 0 "$f" -n vault kv put k v

case_of 'a push fails if an empty scope cannot move, but the next one is not to blame'
rule nowhere "{ prefix = 'nowhere/' }" 9
push 1 --yes
errs 'is saved, but new rows would still reach a forbidden store: rule nowhere forbids store'
rule more "{ prefix = 'more/' }" 2
push 0
finish
