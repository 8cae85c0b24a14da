#!/usr/bin/env bash
# Tests that no Redis client harms another (fair.py), on a node with TLS, users and little memory.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/node" >/dev/null
for user in root shop reader outsider debtor; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
export FLOTILLA_CERTS=$tmp/root
node_new "$tmp" "storage = { ballast_bytes = 0, segment_bytes = '8MiB' },
  tls = { cert_file = '$tmp/node/node.crt', key_file = '$tmp/node/node.key', ca_file = '$tmp/node/ca.crt' },
  redis = { address = '127.0.0.1:0', timeout_ms = '100s', memory_bytes = '8MiB', connections_max = 110 }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/ready")
run 0 "$f" namespace create redis --mode redis
for user in root shop reader outsider debtor; do run 0 "$f" user create $user; done
echo secret >"$tmp/password"
run 0 "$f" user password shop --file "$tmp/password"
run 0 "$f" user grant reader read -n redis --prefix feed:
run 0 "$f" user grant shop write -n redis
# shellcheck disable=SC2154
run 0 python3 -B tests/redis/fair.py "$port" "$pid" "$tmp" "$@"
# shellcheck disable=SC2154
echo "$out"
finish
