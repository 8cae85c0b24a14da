#!/usr/bin/env bash
# The records of Idempotency-Keys take no value to a store that a hard rule forbids. In each cluster that is store 1, whose files the
# test searches. A dropped namespace makes sure that the others get different ids in a restore.
# shellcheck disable=SC2034,SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
export FLOTILLA_HTTP_DATA_API=true
repo=$tmp/repo
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/standby-lib.sh
. tests/lib/standby-lib.sh
clean_up() { stop follower; stop standby; }

small="storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { interval_ms = 500, params = { repair = { replicas = 1 } } },"
secret=$(od -An -N24 -tx1 /dev/urandom | tr -d ' \n')
is_on() { grep -rqsaF "$secret" "$cluster_dir/$1" || return 1; } # a file may vanish meanwhile
is_only_in_europe() { until_does is_on 2 && run 1 is_on 1; }
log_bytes() { find "$cluster_dir/$1" -type f -print0 | xargs -0 cat | tr -d '\0' | wc -c; }

# site NAME: a new cluster with a store in New York and one in Europe; sets $second
site() {
    local i areas=(- us eu) first=${FLOTILLA_ENDPOINT-}
    cluster_kill_all
    cluster_new "$tmp/$1" 2 "$small" || die 'init failed'
    for i in 1 2; do
        sed -i "s/cluster = { /&labels = 'area=${areas[i]},host=h$i', /" "$cluster_dir/$i.lua"
        cluster_start $i || die "node $i did not start"
    done
    second=$FLOTILLA_ENDPOINT FLOTILLA_ENDPOINT=$first ready=$cluster_dir/2.ready
    until_does in_standby region check
    until_does in_standby policy preview --replay none
}
# post PATH KEY BODY
post() {
    curl -sS --noproxy '*' "http://$(sed 's/.*http on \([^ ,]*\).*/\1/' "$ready")/v1/$1?namespace=orders" -H "Idempotency-Key: $2" --json "$3"
}
reads() { post txn "$1" '{"reads": [{"key": "'"${2:-anna}"'"}], "writes": [{"add": "count"}]}'; }
# is_not_repeated COUNT KEY...
is_not_repeated() {
    local key
    for key in "${@:2}"; do until_says 'before the namespace was restored' reads "$key"; done
    run 0 in_standby kv get -n orders count && is "$1"
}
mkdir -p "$tmp/policy/rules" "$tmp/app/procedures"
echo "return { scope = { namespace = 'orders' }, may_hold = function(store) return store.labels.area == 'eu' end }" >"$tmp/policy/rules/eu.lua"
echo "return function(tx) return tx:add('calls', 1), tx:get 'anna' end" >"$tmp/app/procedures/show.lua"

node_new "$tmp/first" "$small cluster = { labels = 'area=eu' }," || die 'init failed'
node_start || die 'the node did not start'
first_ready=$node_dir/ready ready=$first_ready
until_does "$f" namespace create gone
run 0 "$f" namespace create gone-too
run 0 "$f" namespace create orders --mode txn
for name in gone gone-too; do run 0 "$f" namespace drop $name --yes; done
run 0 "$f" policy push "$tmp/policy" --yes --no-preview
run 0 "$f" app push -n orders "$tmp/app"
until_does "$f" kv put -n orders anna "$secret"
until_says "$secret" reads early
until_says "$secret" post call/show call '[]'
run 0 "$f" backup create "$tmp/backup"
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
start_follower --every 500ms
until_says 'it goes on' cat "$tmp/follower"

case_of 'a whole restore'
site restored
run 0 in_standby restore "$tmp/backup"
for _ in 1 2; do until_says "$secret" reads restored; done
is_not_repeated 2 early
is_only_in_europe

case_of 'a standby, with its journal'
site second
start_standby
until_says 'is loaded' cat "$tmp/standby"
is_only_in_europe
head -c 600000 /dev/urandom | base64 -w0 | "$f" kv put -n orders large -
until_does has_reached "$(now)" -e "$second"
before=$(log_bytes 1) # the journal is encrypted
ready=$first_ready until_says "$secret" reads late
ready=$first_ready until_says '"sum":"3"' reads large large
until_does has_reached "$(now)" -e "$second"
run 0 test $(($(log_bytes 1) - before)) -lt 500000
is_only_in_europe

case_of 'its promotion'
run 0 in_standby restore "$repo" --promote --force
for _ in 1 2; do until_says "$secret" reads promoted; done
is_not_repeated 4 early late
is_only_in_europe
stop standby

case_of 'a namespace with fewer replicas than the records'
small=${small/replicas = 1/replicas = 2} site few
run 0 in_standby policy push "$tmp/policy" --yes --no-preview
run 0 in_standby namespace create orders --mode txn --replicas 1
run 0 in_standby app push -n orders "$tmp/app"
until_does in_standby kv put -n orders anna "$secret"
until_says 'as many replicas as http-idempotency-records' reads refused
until_says "$secret" post call/show call '[]'
run 0 post call/show call '[]' && says RESULT_LOST
run 0 post txn add '{"writes": [{"add": "count"}]}' && says '"sum":"1"'
run 0 post txn add '{"writes": [{"add": "count"}]}' && says RESULT_LOST
for key in calls count; do run 0 in_standby kv get -n orders $key && is 1; done
is_only_in_europe
finish
