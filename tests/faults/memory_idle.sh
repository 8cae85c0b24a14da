#!/usr/bin/env bash
# Clients that hold memory and do nothing must not keep out other work.
# shellcheck source=../setup.sh disable=SC2154
. "$(dirname "$0")/../setup.sh"

cluster_new "$tmp" 1 "memory_bytes = '256MiB', storage = { ballast_bytes = 0, segment_bytes = '16MiB' }," || die 'init failed'
FLOTILLA_HTTP_DATA_API=true cluster_start 1 || die 'the node did not start'
port=$(sed -n 's/.*http on [^ ,]*:\([0-9]*\).*/\1/p' "$tmp/1.ready")
http() { curl -sS --noproxy '*' --fail-with-body "http://127.0.0.1:$port$1" "${@:2}"; }

case_of 'a small scan passes large ones whose clients do not read'
until_does "$f" kv put small value
head -c 1000000 /dev/zero | tr '\0' '"' >"$tmp/page"
for i in 1 2 3 4; do until_does http /v1/keys/page$i -X PUT --data-binary "@$tmp/page"; done
stalled=()
for _ in {1..12}; do
    exec {fd}<>"/dev/tcp/127.0.0.1/$port"
    printf 'GET /v1/keys?prefix=page HTTP/1.0\r\n\r\n' >&"$fd"
    stalled+=("$fd")
done
run 0 head -c 12 <&"${stalled[0]}"
run 0 http '/v1/keys?prefix=small'
says value

case_of 'a large scan keeps its place meanwhile'
for fd in "${stalled[@]:0:11}"; do exec {fd}>&-; done
cat <&"${stalled[11]}" >"$tmp/last"
run 0 grep -c page4 "$tmp/last"
cluster_stop || failed 'the node did not stop cleanly'
finish
