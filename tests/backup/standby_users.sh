#!/usr/bin/env bash
# A standby that is promoted without its repository gets the users of the first cluster.
# shellcheck disable=SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
clean_up() { stop follower; stop standby; }

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/node" >/dev/null
for user in anna bob; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
tls="tls = { cert_file = '$tmp/node/node.crt', key_file = '$tmp/node/node.key', ca_file = '$tmp/node/ca.crt' },"
export FLOTILLA_CERTS=$tmp/anna
as_bob() { "$f" -e "$second" --certs "$tmp/bob" "$@"; }

cluster_run "$tmp/first" 1 "storage = { ballast_bytes = 0 }, $tls"
until_does "$f" namespace create orders
until_does "$f" user create anna
run 0 "$f" kv put -n orders order/1 tea
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
start_follower --every 500ms
until_says 'it goes on' cat "$tmp/follower"
new_second_cluster second "$tls"
start_standby
until_says 'is loaded' cat "$tmp/standby"

case_of 'the standby follows a user who comes after the backup'
run 0 "$f" user create bob
run 0 "$f" user grant bob read -n orders
run 0 "$f" kv put -n orders order/2 coffee
for name in dropped replaced; do
    run 0 "$f" namespace create $name
    run 0 "$f" user grant bob write -n $name
done
until_does has_reached "$(now)" -e "$second"

case_of 'and the rights that end with a namespace'
for name in dropped replaced; do run 0 "$f" namespace drop $name --yes; done
run 0 "$f" namespace create replaced
until_does has_reached "$(now)" -e "$second"
stop follower
stop standby
rm -r "$repo"

case_of 'an import that is refused loses no users, and does not hold up the promotion'
run 1 as_bob restore "$repo" --promote --as-is && errs 'promoted at the moment' && errs 'lacks the users'
until_says coffee as_bob kv get -n orders order/2

case_of 'the next attempt restores them'
run 0 "$f" -e "$second" restore "$repo" --promote --as-is && errs 'users of the first cluster are restored'
run 0 diff <("$f" user list) <("$f" -e "$second" user list)
run 0 as_bob kv get -n orders order/1 && is tea
run 3 as_bob kv put -n orders order/1 milk && errs 'may not write'
run 0 diff <("$f" namespace list -o raw | cut -f2) <("$f" -e "$second" namespace list -o raw | cut -f2)
finish
