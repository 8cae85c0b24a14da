#!/usr/bin/env bash
# A store shows who sends Redis commands to a gateway: in `flotilla top`, and among its slow requests.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
client=''
clean_up() { [ -z "$client" ] || kill "$client"; }

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/node" --hosts 127.0.0.1 >/dev/null
"$f" cert node "$tmp/ca" "$tmp/gateway" --gateway >/dev/null
for user in anna other; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
export FLOTILLA_CERTS=$tmp/anna REDISCLI_AUTH=a-long-password
tls_of() { echo "tls = { cert_file = '$tmp/$1/node.crt', key_file = '$tmp/$1/node.key', ca_file = '$tmp/$1/ca.crt' },"; }
cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, $(tls_of node)"
until_does "$f" namespace create redis --mode redis
for user in anna other shop; do until_does "$f" user create $user; done
echo $REDISCLI_AUTH >"$tmp/password"
run 0 "$f" user password shop --file "$tmp/password"
for right in read write; do run 0 "$f" user grant shop $right -n redis; done
port=$(free_port)
cluster_gateway 2 "redis = { address = '127.0.0.1:$port' }, $(tls_of gateway)"
redis=(timeout 300 redis-cli -p "$port" --tls --cacert "$tmp/node/ca.crt" --user shop)
until_says OK "${redis[@]}" set greeting hello
"${redis[@]}" -r -1 -i 0.05 hlen profile >/dev/null 2>&1 &
client=$!
# with_requests namespace|user: prints those that send requests.
with_requests() { "$f" top --by "$1" -o raw | awk '$2 > 0 { print $1 }'; }

case_of 'its keys and requests'
until_says $'redis\tprofile\t' "$f" top -o raw
until_says redis with_requests namespace
until_says shop with_requests user

case_of 'another namespace does not have them, and another user does not see them'
run 0 "$f" top -n default -o raw
is ''
run 0 "$f" --certs "$tmp/other" top -o raw
is ''

case_of 'a slow command has its user'
http=$(sed -n 's/^ready.*http on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$tmp/1.ready")
[ -n "$http" ] || die 'the store does not say where it serves HTTP'
# slow_as USER: prints the users and keys of slow commands.
slow_as() {
    "${redis[@]}" eval 'while true do end' 1 session >/dev/null # ends with its budget
    curl --noproxy '*' -sS --max-time 60 --cacert "$tmp/ca/ca.crt" --cert "$tmp/$1/user.crt" --key "$tmp/$1/user.key" \
        "https://$http/api/cluster" | jq -r '.slow[]? | select(.procedure == ".redis") | .user + " " + .key'
}
until_says 'shop redis:session' slow_as anna

case_of 'an operator sees its key only with the right to read it'
run 0 "$f" user grant other operate
until_says 'shop redis:(hidden)' slow_as other
[[ $out != *session* ]] || failed "it sees $out"
run 0 "$f" user grant other read -n redis --prefix sess
until_says 'shop redis:session' slow_as other

case_of 'the rows of a lost gateway disappear'
until_says profile "$f" top -o raw
kill $client
client=''
cluster_kill 2
until_says '"keys": []' "$f" top -o json
finish
