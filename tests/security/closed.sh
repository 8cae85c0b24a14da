#!/usr/bin/env bash
# Tests that a cluster with users gives nothing to a client without credentials on loopback (closed.py), and that its
# health checks still work.
# shellcheck source=../setup.sh disable=SC2119
. "$(dirname "$0")/../setup.sh"
unset FLOTILLA_CERTS

"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/node" --hosts 127.0.0.1 >/dev/null
"$f" cert user "$tmp/ca" "$tmp/anna" >/dev/null
tls="tls = { cert_file = '$tmp/node/node.crt', key_file = '$tmp/node/node.key', ca_file = '$tmp/node/ca.crt' },"
cluster_new "$tmp" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, redis = { address = '127.0.0.1:0' }, $tls" || die 'init failed'
sed -i 's/http = {/& data_api = true, allow_remote_page = true,/' "$tmp"/[123].lua
for i in 1 2 3; do cluster_start $i || die "node $i did not start"; done
until_does "$f" namespace create redis --mode redis
run 0 "$f" namespace create assertions --mode assertion

case_of 'every method, verb, route and Redis command'
python3 -B tests/security/closed.py "$f" "$tmp" "${cluster_ports[1]}" || failed 'see above'

case_of 'the refusal says how to get in'
run 3 "$f" kv get k
errs 'flotilla --certs DIR'
until_says anna "$f" console --eval 'admin.user.list()' # over the Unix socket

case_of 'the readiness probe of Kubernetes, on every node'
sed -n '/- -ec/,/periodSeconds/p' examples/containers/kubernetes.yaml | sed "1,2d; \$d; s|/run/flotilla/probe|$tmp|" >"$tmp/probe.sh"
for i in 1 2 3; do
    until_does env PATH="$(dirname "$f"):$PATH" FLOTILLA_ENDPOINT="127.0.0.1:${cluster_ports[i]}" sh -e "$tmp/probe.sh"
    run 0 rm "$tmp/whole"
done

case_of 'a node that has lost its tls options stays closed, and names a way in'
cluster_kill_all
node_new "$tmp/single" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  $tls" || die 'init failed'
node_start || die 'the node did not start'
until_does "$f" user create anna
until_says 'certificate is required' sh -c "'$f' kv put k v 2>&1"
node_stop || failed 'the node did not stop cleanly'
sed -i 's/tls = {[^}]*},//' "$node_dir/node.lua"
node_start || die 'the node did not start again'
run 3 "$f" kv put k v
errs 'admin.cluster.open()'
until_does "$f" console --eval 'admin.cluster.open()'
until_does "$f" kv put k v
finish
