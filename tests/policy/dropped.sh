#!/usr/bin/env bash
# No rule covers a dropped namespace, so its region gets a replica on store 1. The recorded replies of its calls must not come
# along, nor may its Idempotency-Key records.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
export FLOTILLA_HTTP_DATA_API=true
secret=$(od -An -N24 -tx1 /dev/urandom | tr -d ' \n')
is_on() { grep -rqsaF "$secret$2" "$cluster_dir/$1" || return 1; } # a file may vanish meanwhile
is_led_by_store_1() { "$f" region transfer-leader "$1" 1; "$f" region list | awk -v id="$1" '$1 == id { leader = $6 } END { exit leader != 1 }'; }
reads() {
    curl -sS --noproxy '*' "http://$(sed 's/.*http on \([^ ,]*\).*/\1/' "$cluster_dir/2.ready")/v1/txn?namespace=eu-a" \
        -H 'Idempotency-Key: once' --json '{"reads": [{"key": "record"}], "writes": [{"add": "count"}]}'
}

mkdir -p "$tmp/policy/rules" "$tmp/app/procedures" "$tmp/cluster"
echo "return { scope = { namespace = 'eu-*' }, voters = 2, may_hold = function(store) return store.id ~= 1 end }" >"$tmp/policy/rules/eu.lua"
echo "return function(tx) return tx:add('calls', 1), tx:get 'reply' end" >"$tmp/app/procedures/show.lua"
cluster_run "$tmp/cluster" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { interval_ms = 500 },"
until_does "$f" policy push "$tmp/policy" --yes --no-preview
run 0 "$f" app push -n eu-a "$tmp/app"
for key in reply record; do until_does "$f" kv put -n eu-a $key "$secret$key"; done
until_says "$secret" reads
until_says "$secret" "$f" call -n eu-a show
run 0 "$f" namespace drop eu-a --yes
region=$("$f" region list | awk '$2 == "2:" && $3 == "3:" { print $1 }')
until_does is_led_by_store_1 "$region"
until_does "$f" region check
for key in reply record; do
    until_does is_on 2 $key
    run 1 is_on 1 $key
done
finish
