#!/usr/bin/env bash
# Keyspace notifications, INFO, SLOWLOG and MONITOR on three stores and two gateways, also with the Prometheus exporter
# and Traefik (watching.py).
#
#   tests/redis/watching.sh [TEST]...
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/node" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/gateway" --gateway >/dev/null
for user in admin reader operator; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
export FLOTILLA_CERTS=$tmp/admin
options_of() {
    echo "tls = { cert_file = '$tmp/$1/node.crt', key_file = '$tmp/$1/node.key', ca_file = '$tmp/$1/ca.crt' },
  redis = { address = '127.0.0.1:0', databases = { 'one', 'two' }, timeout_ms = '2m' },"
}
cluster_run "$tmp" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, $(options_of node)"
echo "return { role = 'gateway', data_dir = '$tmp/4', address = '127.0.0.1:0', http = { address = '' },
  cluster = { join = '$FLOTILLA_ENDPOINT' }, $(options_of gateway) }" >"$tmp/4.lua"
sed "s|$tmp/4|$tmp/5|; s|'one', 'two'|'two'|" "$tmp/4.lua" >"$tmp/5.lua"
for i in 4 5; do cluster_start $i || die "gateway $i did not start"; done
until_does "$f" policy pause # it would merge the small regions
for name in one two; do until_does "$f" namespace create $name --mode redis; done
python3 -B tests/redis/watching.py "$f" "$tmp" "$@" || failed 'see above'

case_of 'the classes of events outlast all nodes'
port() { sed -n 's/^ready.* redis on [^:]*:\([0-9]*\).*/\1/p' "$tmp/$1.ready"; }
redis() { redis-cli --tls --cacert "$tmp/ca/ca.crt" --cert "$tmp/admin/user.crt" --key "$tmp/admin/user.key" -p "$(port "$1")" "${@:2}"; }
classes() { redis "$1" config get notify-keyspace-events | tail -1; }
until_says OK redis 2 config set notify-keyspace-events xE
for i in 1 2 3; do cluster_kill $i; done
for i in 1 2 3; do cluster_start $i || die "node $i did not start again"; done
until_does "$f" namespace create three --mode redis # the new PD leader has sent its own options
for i in 1 2 3; do until_says xE classes $i; done
finish
