#!/usr/bin/env bash
# Tests the connections of Redis clients (tests/redis/redis_front.py) on three stores and a gateway that encrypt. They run in a
# network namespace of their own, in which 10.99.0.1 stands for another machine.
if [ -z "${FLOTILLA_REDIS_TEST:-}" ]; then
    own=(unshare --net)
    [ "$(id -u)" = 0 ] || own+=(--map-root-user)
    "${own[@]}" true 2>/dev/null || {
        echo "SKIP: this machine allows no networks of its own (unshare --net)"
        exit 77
    }
    FLOTILLA_REDIS_TEST=1 exec "${own[@]}" bash "$0" "$@"
fi
ip link set lo up && ip address add 10.99.0.1/32 dev lo || exit 2
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/node" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/gateway" --gateway >/dev/null
for user in anna bob; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
export FLOTILLA_CERTS=$tmp/anna
cluster_run "$tmp" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  tls = { cert_file = '$tmp/node/node.crt', key_file = '$tmp/node/node.key', ca_file = '$tmp/node/ca.crt' },
  redis = { address = '0.0.0.0:0', databases = { 'one', 'two', 'missing' }, memory_bytes = '8MiB', connections_max = 60 },"
for name in one two; do until_does "$f" namespace create $name --mode redis; done
cat >"$tmp/4.lua" <<LUA
return {
  role = 'gateway', data_dir = '$tmp/4', address = '127.0.0.1:0', http = { address = '' },
  cluster = { join = '$FLOTILLA_ENDPOINT' },
  tls = { cert_file = '$tmp/gateway/node.crt', key_file = '$tmp/gateway/node.key', ca_file = '$tmp/gateway/ca.crt' },
  redis = { address = '0.0.0.0:0', databases = { 'one', 'never' }, timeout_ms = '1s', memory_bytes = '64MiB' },
}
LUA
cluster_start 4 || die 'the gateway did not start'

run 0 python3 tests/redis/redis_front.py "$f" "$tmp" "${cluster_pids[1]},${cluster_pids[2]},${cluster_pids[3]},${cluster_pids[4]}" "$@"
echo "$out"
finish
