#!/usr/bin/env bash
# Tests HTTPS with users: who may use which endpoint, and what happens to open connections when that changes.
# The node runs in a network namespace of its own, and its address is not a loopback address. So connections to it are
# treated like those from other machines.
if [ -z "${FLOTILLA_HTTPS_TEST:-}" ]; then
    own=(unshare --net)
    [ "$(id -u)" = 0 ] || own+=(--map-root-user)
    "${own[@]}" true 2>/dev/null || {
        echo "SKIP: this machine allows no networks of its own (unshare --net)"
        exit 77
    }
    FLOTILLA_HTTPS_TEST=1 exec "${own[@]}" bash "$0"
fi
ip link set lo up && ip address add 10.99.0.1/32 dev lo || exit 2
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
unset FLOTILLA_CERTS
export FLOTILLA_ENDPOINT=10.99.0.1:7700
url=https://10.99.0.1:7780
cluster_dir=$tmp
clean_up() { [ -z "${client_PID:-}" ] || kill "$client_PID"; }

# configure HTTP_OPTIONS: writes the config. A page of a query has at most 1 MiB, and four queries may run at a time.
configure() {
    echo "return { data_dir = '$tmp/1', address = '10.99.0.1:7700', http = { address = '0.0.0.0:7780', connections_max = 128, $1 },
      limits = { inflight_bytes_max = '16MiB', frame_max = '5MiB' }, region = { scan_bytes_max = '1MiB' },
      storage = { ballast_bytes = 0, segment_bytes = '4MiB' } }" >"$tmp/1.lua"
}
admin() { "$f" --certs "$tmp/admin" "$@"; }
# as CALLER CURL_ARGUMENT...: runs curl. CALLER is "nobody", the name of a certificate, or NAME:PASSWORD.
as() {
    local who=(--cert "$tmp/$1/user.crt" --key "$tmp/$1/user.key")
    case $1 in nobody) who=() ;; *:*) who=(--user "$1") ;; esac
    curl --noproxy '*' -sS --max-time 60 --cacert "$tmp/admin/ca.crt" "${who[@]}" "${@:2}"
}
code_of() { as "$@" -o /dev/null -w '%{http_code}'; }
# row CALLER CODE...: checks one row of an access table. CALLER sends the seven GETs below, and then POSTs an assertion.
# The CODEs are the eight expected HTTP statuses. An allowed POST gets 200, not 201: the assertion is stored already.
row() {
    local path codes=''
    for path in /healthz /readyz /metrics / /api/regions /assertions?subject=s '/assertions?subject=s&namespace=other'; do
        codes+="$(code_of "$1" "$url$path") "
    done
    out=$codes$(code_of "$1" "$url/assertions" --json @"$tmp/a.json") command="$1 at $url"
    is "${*:2}"
}
# connect [NAME]: opens a connection that stays open, with the certificate NAME.
connect() {
    coproc client { exec openssl s_client -quiet -connect 10.99.0.1:7780 ${1:+-cert "$tmp/$1/user.crt" -key "$tmp/$1/user.key"} 2>/dev/null; }
    exec {to}>&"${client[1]}" {from}<&"${client[0]}"
}
# ask [HEADER]: requests /metrics on that connection. Prints the status line, or "ended".
ask() {
    local line status=''
    (printf 'HEAD /metrics HTTP/1.1\r\nHost: 10.99.0.1\r\n%s\r\n' "${1:+$1$'\r\n'}" >&"$to") 2>/dev/null
    while read -r -t 60 line <&"$from" && [ "$line" != $'\r' ]; do status=${status:-$line}; done
    echo "${status:-ended}"
}
disconnect() {
    local pid=${client_PID:-}
    exec {to}>&- {from}<&-
    [ -z "$pid" ] || { kill "$pid" && wait "$pid"; } 2>/dev/null
}

configure 'data_api = true'
run 0 "$f" init --config "$tmp/1.lua"
cluster_start 1 || die 'the node did not start'
for name in admin operator reader writer plain unknown; do until_does "$f" cert user "$tmp/$name" --config "$tmp/1.lua"; done
for name in assertions other; do until_does admin namespace create $name --mode assertion; done
run 0 "$f" assert keygen "$tmp/key"
"$f" assert sign --key "$tmp/key" s p o -o json >"$tmp/a.json"
until_says 201 code_of admin "$url/assertions" --json @"$tmp/a.json"
until_says ok as nobody "$url/readyz"

case_of 'without users every certificate may do everything'
#                 health ready metrics page api query other post
row nobody        200    200   401     401  401 401   401   401
row unknown       200    200   200     200  200 200   200   200
row admin:guess   200    200   401     401  401 401   401   401
url=http://127.0.0.1:7780 row nobody 200 200 200 200 200 200 200 200

case_of 'large requests and responses'
head -c 60000 /dev/zero | tr '\0' x >"$tmp/payload"
for i in {1..20}; do "$f" assert sign --key "$tmp/key" large p "$i" --payload "$tmp/payload" -o json | tr -d '\n' && echo; done |
    paste -sd, | sed 's/.*/[&]/' >"$tmp/large.json"
run 0 code_of nobody "$url/assertions" --json @"$tmp/large.json"
is 401
run 0 code_of writer "$url/assertions" --json @"$tmp/large.json"
is 201
as nobody 'http://127.0.0.1:7780/assertions?subject=large' >"$tmp/page"
as reader "$url/assertions?subject=large" -H 'Connection: close' | cmp -s - "$tmp/page" || failed 'HTTPS has changed a response'
[ "$(stat -c %s "$tmp/page")" -gt 1000000 ] || failed "the page is too short: $(head -c 200 "$tmp/page")"
run 0 code_of plain "$url/assertions?namespace=missing" --json 'the body is not parsed'
is 404

case_of 'a page whose JSON grows sixfold ends early, and the next one continues it'
# JSON writes each of these bytes as six: \u0001
object=$(head -c 60000 /dev/zero | tr '\0' '\1')
for i in {1..7}; do run 0 admin -n assertions assert new --key "$tmp/key" escaped "p$i" "$object"; done
for order in newest oldest; do
    as reader "$url/assertions?subject=escaped&order=$order" >"$tmp/page"
    [ "$(stat -c %s "$tmp/page")" -lt 2097152 ] || failed 'the JSON and its copy need more than the four pages of a query'
    next=$(grep -o '"more":true,"next":"[0-9a-f]*' "$tmp/page" | cut -d'"' -f6)
    as reader "$url/assertions?subject=escaped&order=$order&after=$next" >>"$tmp/page"
    out=$(grep -o '"p[1-7]"' "$tmp/page" | tr -d '"p\n') command="two pages, $order first"
    is "$([ $order = newest ] && echo 7654321 || echo 1234567)"
done

case_of 'bodies that are still arriving share a limit'
stalled=()
# Eight bodies of 2 MiB each lack their last byte. Together they nearly fill limits.inflight_bytes_max (16 MiB).
for _ in {1..8}; do
    exec {fd}<>/dev/tcp/127.0.0.1/7780
    printf 'POST /assertions HTTP/1.0\r\nContent-Length: 2097152\r\n\r\n%2097151s' '' >&"$fd"
    stalled+=("$fd")
done
# Let the node read these bodies first. Otherwise it might refuse one of them, and not the next request.
sleep 1
until_says 503 code_of writer "$url/assertions" --json @"$tmp/a.json"
for fd in "${stalled[@]}"; do exec {fd}>&-; done
until_says 200 code_of writer "$url/assertions" --json @"$tmp/a.json"

case_of 'responses that nobody reads hold back further queries'
buffers=$(cat /proc/sys/net/ipv4/tcp_wmem)
# Shrink the TCP send buffers, in this network namespace only. Otherwise the kernel would buffer whole responses, and
# they would not stay in the node's memory.
echo '4096 16384 16384' >/proc/sys/net/ipv4/tcp_wmem
stalled=()
for _ in {1..24}; do
    exec {fd}<>/dev/tcp/127.0.0.1/7780
    printf 'GET /assertions?subject=large HTTP/1.0\r\n\r\n' >&"$fd"
    stalled+=("$fd")
done
# Prints on how many of these connections a response has begun to arrive.
answered() { for fd in "${stalled[@]}"; do ! read -r -t 0 <&"$fd" || echo; done | wc -l; }
until_does eval '[ "$(answered)" -ge 6 ]'
run 28 as reader "$url/assertions?subject=s" --max-time 1 # 28: curl has timed out
[ "$(answered)" -le 12 ] || failed "$(answered) responses of more than 1 MiB are in memory"
run 0 code_of reader "$url/metrics"
is 200
for fd in "${stalled[@]}"; do exec {fd}>&-; done
echo "$buffers" >/proc/sys/net/ipv4/tcp_wmem
until_says 200 code_of reader "$url/assertions?subject=s"

case_of 'with users'
for name in admin operator reader writer plain; do run 0 admin user create $name; done
run 0 admin user grant operator operate
run 0 admin user grant plain policy # this right does not allow the web page
run 0 admin user grant reader read -n assertions
run 0 admin user grant writer write -n assertions
echo 'pass:word' >"$tmp/password"
run 0 admin user password reader --file "$tmp/password"
until_says 200 code_of reader:pass:word "$url/metrics"
#                    health ready metrics page api query other post
row nobody           200    200   401     401  401 401   401   401
row unknown          200    200   403     403  403 403   403   403
row plain            200    200   200     403  403 403   403   403
row reader           200    200   200     403  403 200   403   403
row reader:pass:word 200    200   200     403  403 200   403   403
row reader:wrong     200    200   401     401  401 401   401   401
row writer           200    200   200     403  403 200   403   200
row operator         200    200   200     200  200 403   403   403
row admin            200    200   200     200  200 200   200   200
for expected in 'nobody 401' 'reader 403' 'operator 200'; do
    run 0 code_of "${expected% *}" "$url/api/verbs/policy.decisions"
    is "${expected#* }"
done
run 0 code_of admin "$url/" --user reader:pass:word # a password overrides a certificate
is 403
run 0 code_of admin "$url/" -H 'Authorization: Basic ???'
is 401
run 0 code_of nobody "$url/assertions?namespace=missing" # only users learn which namespaces exist
is 401
# HTTPS needs a login even over loopback, as TLS on the main port does.
run 0 code_of nobody https://127.0.0.1:7780/metrics --insecure
is 401

case_of 'refusals say what to do'
run 0 as nobody http://127.0.0.1:7780/
says 'use https://'
run 0 as nobody "$url/" -D -
says 'WWW-Authenticate: Basic realm="Flotilla"'
says 'flotilla user password'
run 0 as reader "$url/"
says 'flotilla user grant reader operate'
run 0 as reader "$url/assertions" --json @"$tmp/a.json"
says '"error":"PERMISSION_DENIED"'
says 'flotilla user grant reader write -n assertions'
run 0 as reader "$url/assertions?subject=s&namespace=assertions&namespace=other" -w '%{http_code}'
says $'namespace is repeated: give it once"}\n400'

case_of 'refusals are counted'
denied() { as admin "$url/metrics" | awk '$1 == "flotilla_requests_denied_total" { print $2 }'; }
before=$(admin console --eval "metrics('flotilla_requests_denied_total')[1].value")
run 0 code_of nobody "$url/" # not counted: the 401 only asks for a password
run 0 code_of reader "$url/"
until_does eval '[ "$(denied)" = $((before + 1)) ]'

case_of 'other sites cannot use the certificate or password of a browser'
for path in /metrics /api/regions /assertions?subject=s; do
    run 0 code_of admin "$url$path" -H 'Sec-Fetch-Site: same-site' -H 'Sec-Fetch-Mode: no-cors'
    is 403
done
run 0 code_of admin "$url/" -H 'Sec-Fetch-Site: cross-site' -H 'Sec-Fetch-Mode: navigate' # a link
is 200
run 0 code_of admin "$url/assertions" --json @"$tmp/a.json" -H 'Sec-Fetch-Site: cross-site' -H 'Sec-Fetch-Mode: navigate'
is 403
run 0 code_of admin "$url/assertions" --json @"$tmp/a.json" -H 'Origin: https://stranger.example'
is 403
run 0 code_of admin "$url/" -H 'Host: stranger.example'
is 403

case_of 'plain HTTP is only for health and metrics, over loopback'
url=http://10.99.0.1:7780 row reader:pass:word 400 400 400 400 400 400 400 400
url=http://127.0.0.1:7780 row nobody 200 200 200 403 403 403 403 403
run 0 as nobody http://10.99.0.1:7780/healthz
says 'use https://'

case_of 'the log names a client that does not encrypt on the main port'
run 3 "$f" kv get k
until_says 'peer=10.99.0.1:' grep 'a hello was refused' "$tmp/1.log"

case_of 'keys, transactions and watches'
run 0 admin namespace create app --mode txn
run 0 admin user grant reader read -n app --prefix a/
run 0 admin user grant writer write -n app --prefix a/
until_says 200 code_of writer "$url/v1/keys/a/1?namespace=app" -X PUT
# data_row CALLER CODE...: like row, for five GETs, a PUT, and a transaction that checks a key outside of the prefix.
data_row() {
    local path codes=''
    for path in 'keys/a/1?' 'keys/b?' 'keys?prefix=a/&' 'keys?' 'watch?prefix=a/&'; do
        codes+="$(code_of "$1" "$url/v1/${path}namespace=app") "
    done
    codes+="$(code_of "$1" "$url/v1/keys/a/2?namespace=app" -X PUT) "
    out=$codes$(code_of "$1" "$url/v1/txn?namespace=app" --json '{"checks":[{"key":"b","exists":false}]}') command=$1
    is "${*:2}"
}
data_row nobody           401 401 401 401 401 401 401
data_row plain            403 403 403 403 403 403 403
data_row reader:pass:word 200 403 200 403 200 403 403
data_row writer           200 403 200 403 200 200 403
data_row admin            200 404 200 200 200 200 200
url=http://127.0.0.1:7780 data_row nobody 403 403 403 403 403 403 403
# Users do not get each other's results, and need no right to the namespace of idempotency keys.
for user in writer:1 admin:2 writer:1; do
    until_says "{\"sum\":\"${user#*:}\"}" as "${user%:*}" "$url/v1/txn?namespace=app" --json '{"writes":[{"add":"a/n"}]}' -H 'Idempotency-Key: k'
done
run 0 admin user grant writer write -n '*' --prefix k
until_says 200 code_of writer "$url/v1/keys/k" -X PUT
out="$(code_of writer "$url/v1/keys?namespace=http-idempotency&prefix=k") "
out+=$(code_of writer "$url/v1/keys/k?namespace=http-idempotency" -X PUT)
out+=" $(code_of writer "$url/v1/keys/k?namespace=http-idempotency-records" -X PUT)"
is '403 403 403'
run 0 code_of reader "$url/v1/txn?namespace=app" --json '{"reads":[{"key":"a/n"}]}' -H 'Idempotency-Key: r'
is 200
run 0 as admin "$url/v1/keys?namespace=http-idempotency&prefix=r" # who may only read stores nothing
says '"rows":[]'
run 0 code_of writer "$url/v1/txn?namespace=app" --json '{"reads":[{"key":"b"}]}'
is 403
run 0 code_of reader "$url/v1/keys?namespace=app&prefix=a/" -X DELETE
is 403
watch="$url/v1/watch?namespace=app&prefix=a/"
code_of reader "$watch&wait=50s&mark=$(as reader "$watch" | jq -r .mark)" >"$tmp/watched" &
until_says 200 code_of reader "$watch"
run 0 admin user revoke reader read -n app --prefix a/
until_says 403 code_of reader "$watch"
run 0 admin -n app kv put a/secret 1
wait $!
run 0 cat "$tmp/watched"
is 403

case_of 'each request of a burst gets a status'
run 0 as admin -Z --parallel-immediate --parallel-max 300 -X PUT -o "$tmp/burst#1" -w '%{http_code}\n' -H 'Connection: close' \
    --no-progress-meter --max-time 240 "$url/v1/keys/burst/[1-400]?namespace=app"
[ "$(grep -cE '^(200|503)$' <<<"$out")" = 400 ] || failed "the statuses are $(sort <<<"$out" | uniq -c)"

case_of 'handshakes that never end do not keep others out'
stalled=()
for _ in {1..200}; do
    exec {fd}<>/dev/tcp/10.99.0.1/7780
    printf '\026\003\001' >&"$fd" # only the first three bytes of a TLS handshake
    stalled+=("$fd")
done
until_says 200 code_of reader "$url/metrics"
# The node must have closed the oldest connection: `read` exits with 1 at EOF, and with more than 128 at a timeout.
run 1 eval "read -r -t 5 <&${stalled[0]}"
for fd in "${stalled[@]}"; do exec {fd}>&-; done

case_of 'a slow handshake outlasts those that have not begun'
run 0 python3 tests/security/https-slow.py 10.99.0.1 7780 "$tmp/admin/ca.crt"
is 'HTTP/1.1 200 OK'

case_of 'changes hold on open connections'
connect plain
until_says ' 200 ' ask
run 0 admin user remove plain
until_says ended ask
disconnect
connect
basic="Authorization: Basic $(printf reader:pass:word | base64)"
until_says ' 200 ' ask "$basic"
until_says ' 401 ' ask # each request needs the password
run 0 admin user password reader --remove
until_says ' 401 ' ask "$basic"
disconnect
connect writer
until_says ' 200 ' ask
run 0 admin cert revoke writer
until_says ended ask
disconnect
run '35|55|56' as writer "$url/healthz" # curl's codes for a failed handshake, send or receive

case_of 'failed logins are limited'
guess() { code_of "operator:$RANDOM$RANDOM" "$url/metrics"; }
guesses=()
for _ in {1..10}; do guess >/dev/null & guesses+=($!); done
wait "${guesses[@]}"
until_says 429 guess

case_of 'the node stops while a connection is open'
connect admin
until_says ' 200 ' ask
kill "${cluster_pids[1]}"
wait "${cluster_pids[1]}" || failed "the node has ended with code $?: $(tail -3 "$tmp/1.log")"
cluster_pids[1]=''
disconnect

case_of 'http.allow_remote adds plain HTTP, which has no users'
configure 'allow_remote = true, data_api = true'
cluster_start 1 || die 'the node did not start'
until_says ok as nobody "$url/readyz"
until_says 200 code_of reader "$url/assertions?subject=s"
url=http://10.99.0.1:7780 row nobody 200 200 200 403 403 403 403 403
url=http://10.99.0.1:7780 data_row nobody 403 403 403 403 403 403 403
run 0 code_of nobody http://10.99.0.1:7780/assertions --json 'the body is not parsed'
is 403
row nobody 200 200 401 401 401 401 401 401
row admin 200 200 200 200 200 200 200 200

case_of 'config check warns about allow_remote'
echo 'return { allow_remote = true }' >"$tmp/open.lua"
run 0 "$f" config check "$tmp/open.lua"
errs 'warning: allow_remote is set'

finish
