#!/usr/bin/env bash
# Tests that a user who leaks connections or watches leaves some for others (pools.py).
# shellcheck source=../setup.sh disable=SC2119
. "$(dirname "$0")/../setup.sh"

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/node" >/dev/null
for user in root noisy light; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
export FLOTILLA_CERTS=$tmp/root
node_new "$tmp" "storage = { ballast_bytes = 0, segment_bytes = '8MiB' }, watch = { polls_max = 12 },
  tls = { cert_file = '$tmp/node/node.crt', key_file = '$tmp/node/node.key', ca_file = '$tmp/node/ca.crt' },
  redis = { address = '127.0.0.1:0', connections_max = 24 }," || die 'init failed'
sed -i 's/http = {/& data_api = true, connections_max = 24, watches_max = 12,/' "$tmp/node.lua"
node_start || die 'the node did not start'
until_does "$f" namespace create redis --mode redis
run 0 "$f" namespace create root --mode txn
run 0 "$f" user create root
for user in noisy light; do
    run 0 "$f" namespace create $user --mode txn
    run 0 "$f" user create $user
    for namespace in redis $user; do run 0 "$f" user grant $user write -n "$namespace"; done
done
until_does "$f" --certs "$tmp/light" kv put -n light key value
run 0 python3 -B tests/security/pools.py "$tmp"
finish
