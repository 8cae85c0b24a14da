#!/usr/bin/env bash
# Tests the HTTP API: runs the commands of docs/reference/http.md, and then what the page only describes. https.sh tests users.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
export no_proxy='*' PATH=${f%/*}:$PATH

start() {
    # shellcheck disable=SC2119
    node_start || die 'the node did not start'
    address=$(sed 's/.*http on //' "$tmp/ready")
}
http() { curl -sS --max-time 90 "http://$address/v1/$1" "${@:2}"; }
# gets STATUS PATH [CURL_OPTION...]: checks the status, and sets $out to the body.
gets() {
    run 0 http "${@:2}" -w '%{stderr}%{http_code}'
    [ "$err" = "$1" ] || failed "\"$command\" gets $err, not $1: $out"
}
# picks FILTER: replaces $out by what jq makes of it.
picks() { run 0 jq -nc --argjson out "$out" "\$out | $1"; }
# keys_of ARGUMENTS: prints the keys of all pages of a scan, which are single letters.
keys_of() {
    local page cursor=''
    while page=$(http "keys?$1&cursor=$cursor" --fail-with-body); do
        grep -oP '"key":"\K.' <<<"$page" | tr -d '\n'
        [[ $page =~ \"cursor\":\"([0-9a-f]+) ]] || return 0
        cursor=${BASH_REMATCH[1]}
    done
    echo "$page"
}

node_new "$tmp" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
case_of 'a config without the option serves no data'
start
gets 403 keys/k -X PUT -d v
says http.data_api
node_stop
sed -i 's/http = {/& data_api = true, connections_max = 20, watches_max = 8, host_names = "kv.example.com",/' "$tmp/node.lua"
start
gets 404 keys/k

case_of 'the manual' # "$" begins a command, ">" continues it, and "..." in its output is any text
example='' expected='' examples=0
# shellcheck disable=SC2016
while IFS= read -r line; do
    if [[ $line = '$ '* && -n $example ]]; then
        run 0 eval "${example//127.0.0.1:7780/$address}"
        expected=${expected//[/[[]}
        # shellcheck disable=SC2053
        [[ $out = ${expected//.../*} ]] || failed "$example prints $out"
        examples=$((examples + 1))
    fi
    case $line in
    '$ '*) example=${line:2} expected='' ;;
    '> '*) example+=${line:1} ;;
    *) expected+=$line ;;
    esac
done < <(sed -n '/^```console/,/^```$/{/^```/!p}' docs/reference/http.md && echo '$ end')
((examples > 0 && examples == $(grep -c '^\$ ' docs/reference/http.md))) || failed "only $examples commands have run"
until_says NOT_FOUND http 'keys/workers/w1?namespace=app'

for mode in strong hash eventual txn; do
    case_of "keys and scans in the mode $mode"
    n=namespace=$mode
    run 0 "$f" namespace create $mode --mode $mode
    for key in a b c d e; do gets 200 "keys/$key?$n" -X PUT -d "value $key"; done
    [ $mode = hash ] || until_does "$f" -n $mode region split c
    gets 200 "keys/b?$n" -X DELETE
    gets 404 "keys/b?$n&raw"
    gets 200 "keys/d?$n&raw"
    is 'value d'
    until_says acde keys_of "$n&limit=2"
    run 0 keys_of "$n&reverse&to=e&limit=1&keys_only"
    is dca
    for key in b/1 b/2 c/1; do gets 200 "keys/$key?$n" -X PUT; done
    until_says '"key":"c/1"' http "keys?$n&prefix=c/"
    gets 200 "keys?$n&from=b&to=d" -X DELETE
    is '{"deleted":4}'
    until_says ade keys_of "$n"
    if [ $mode = eventual ]; then
        for value in first second; do # the header is ignored
            gets 200 "keys/c?$n" -X PUT -H 'Idempotency-Key: c' -d $value
            gets 200 "keys/c?$n&raw"
            is $value
        done
        gets 200 "keys/c?$n" -X DELETE -H 'Idempotency-Key: c'
        gets 404 "keys/c?$n&raw"
        continue
    fi
    gets 400 "keys/e?$n" -X PUT -H 'Idempotency-Key;' -d first # it is empty
    long=$(printf %05000d 0)
    gets 200 "keys/e?$n" -X PUT -H "Idempotency-Key: ${long}1" -d first
    gets 200 "keys/e?$n" -X PUT -H "Idempotency-Key: ${long}2" -d second
    gets 200 "keys/e?$n" -X PUT -H "Idempotency-Key: ${long}1" -d first
    gets 200 "keys/e?$n&raw"
    is second
    for request in "PUT keys/c?$n" "PUT keys/v?$n&expect=0" "DELETE keys/v?$n&cas"; do
        gets 200 "${request#* }" -X "${request% *}" -H "Idempotency-Key: $request"
        first=$out
        [[ $request != *keys/c* ]] || gets 200 "keys/c?$n" -X PUT -d 'value c'
        gets 200 "${request#* }" -X "${request% *}" -H "Idempotency-Key: $request"
        is "$first"
    done
    gets 200 "keys/c?$n&raw"
    is 'value c'
done

case_of 'later gets of a connection, which the loop checks and runs in one step'
gets 200 keys/again -X PUT -d v
run 0 http 'keys/again?raw' -w ' %{http_code} %{num_connects}\n' \
    "http://$address/v1/keys/"{'again?raw',absent,'again?nonsense','again?namespace=a&namespace=b','again?raw'}
out=$(grep -oE '[0-9]{3} [01]$' <<<"$out" | tr '\n' ,) && is '200 1,200 0,404 0,400 0,400 0,200 0,'
gets 200 keys/again -X DELETE

case_of 'versioned keys'
gets 200 'keys?cas&keys_only'
says '[{"key":"owner","version":"1"}]'
gets 409 'keys/owner?expect=2' -X DELETE
gets 200 'keys/owner?expect=1' -X DELETE

case_of 'a transaction and a watch over two regions'
gets 200 "watch?$n"
mark=$(jq -r .mark <<<"$out")
txn='{"checks":[{"from":"a","unchanged_since":"'$mark'"}],"writes":[{"delete":"a"},{"put":"e","value":"","ttl":"1s"}]}'
gets 200 "txn?$n" --json "$txn"
gets 409 "txn?$n" --json "$txn"
until_says '"kind":"expire","key":"e"' http "watch?$n&mark=$mark&previous"
says '"kind":"delete","key":"a","previous":"value a"'

case_of 'reads and ranges of a transaction over two regions'
gets 200 "txn?$n" --json "$(jq -nc '{writes: [range(10000) | {put: "b/\(. + 1e8)\("x" * 53)", value: ("v" * 150)}]}' >"$tmp/body" && echo "@$tmp/body")"
gets 200 "txn?$n" --json '{"reads":[{"from":"b/100009998","limit":3,"keys_only":true},{"to":"d","reverse":true,"limit":2}]}'
picks '[.reads[] | [.rows[].key[0:11]], .more]'
is '[["b/100009998","b/100009999","c"],true,["c","b/100009999"],true]'
gets 413 "txn?$n" --json '{"writes":[{"delete_range":{"from":"b"}}]}'
gets 200 "keys?$n&from=b/&to=b/100009000" -X DELETE
is '{"deleted":9000}'
txn='{"reads":[{"key":"c"}],"writes":[{"delete_range":{"from":"b","to":"d"}},{"delete_range":{"prefix":"b/"}},{"put":"c","value":"new"}]}'
for _ in 1 2; do
    gets 200 "txn?$n" --json "$txn" -H 'Idempotency-Key: replace'
    says '"value":"value c"'
    says '"deleted":1000,'
done
gets 422 "txn?$n" --json '{"writes":[{"delete":"c"}]}' -H 'Idempotency-Key: replace'
gets 409 "txn?$n" --json '{"checks":[{"key":"c","exists":false}],"reads":[{"key":"c"}]}'
says '"failed_check":0'
picks '.place | tonumber > 0'
is true
gets 200 "txn?$n" --json '{"checks":[{"key":"c","exists":true}]}' -H 'Transaction-Place: 2'
gets 409 "txn?$n" --json '{"checks":[{"key":"c","exists":false}]}' -H 'Transaction-Place: 2'
picks '.place | test("[13579]$")' # a ticket
is true
gets 400 "txn?$n" --json '{"checks":[{"key":"c","exists":true}]}' -H 'Transaction-Place: first'
run 0 keys_of "$n"
is cd

case_of 'racing transactions read different values, and racing repeats the same'
race() {
    curl -sS --max-time 90 -Z --parallel-immediate "http://$address/v1/txn?$n#[1-12]" "$@" \
        --json '{"reads":[{"key":"a/count"}],"writes":[{"add":"a/count"}]}' | jq -sc 'map([.reads[0].value, .sum]) | unique'
}
run 0 race
picks 'length == 12 and all((.[0] // "0" | tonumber) + 1 == (.[1] | tonumber))'
is true
run 0 race -H 'Idempotency-Key: race'
is '[["12","13"]]'

case_of 'calls with an idempotency key'
mkdir -p "$tmp/app/procedures"
echo "return function(tx) if not tx:get('a/item') then return tx:wait() end return tx:add('taken', 1) end" >"$tmp/app/procedures/take.lua"
echo "return function(tx) tx:add('jobs', 1) return ('j'):rep(900):rep(1000) end" >"$tmp/app/procedures/job.lua"
run 0 "$f" -n txn app push "$tmp/app"
until_says CALL_WAITS http "call/take?$n" --json '[]' -H 'Idempotency-Key: take'
http "call/take?$n&wait=60s" --json '[]' -H 'Idempotency-Key: take' >"$tmp/taken" &
until_says 'flotilla_http_watches 1' curl -sS "http://$address/metrics"
gets 200 "keys/a/item?$n" -X PUT
gets 200 "call/take?$n&wait=60s" --json '[]' -H 'Idempotency-Key: take'
is '{"results":[1]}'
wait $!
run 0 cat "$tmp/taken"
is '{"results":[1]}'

case_of 'results that were delivered leave room for further calls' # a region keeps 64 MiB
for i in {1..80}; do gets 200 "call/job?$n" --json '[]' -H "Idempotency-Key: job$i" -o /dev/null; done

case_of 'expiry'
ttl_is() { gets 200 "keys/rate/anna?namespace=app" && picks "$1" && is true; }
gets 200 'keys/rate/anna?namespace=app&ttl=1m' -X PUT -d 1 # that of the manual may have expired
gets 200 'keys/rate/anna?namespace=app&keep&ttl=1h' -X PUT -d 5
ttl_is '.ttl_ms <= 60000 and .value == "5"'
gets 200 'txn?namespace=app' --json '{"writes":[{"expire":"rate/anna"}]}'
ttl_is '.ttl_ms == null'

case_of 'durations and absent fields as Go writes them'
gets 200 'keys/rate/anna?namespace=app&ttl=1h30m0.5s' -X PUT -d 1
ttl_is '.ttl_ms > 3600000 and .ttl_ms <= 5400500'
gets 200 'txn?namespace=app' --json '{"checks":null,"writes":[{"put":null,"add":"rate/anna","by":null,"ttl":"2m0s","keep":null}]}'
ttl_is '.ttl_ms <= 120000 and .value == "2"'
for wait in 0s 250%C2%B5s 1m0s; do gets 200 "watch?namespace=app&key=k&wait=$wait"; done
gets 400 'watch?namespace=app&key=k&wait=1m0.001s'
says 'at most 60s'

case_of 'snapshots that cannot be read'
gets 400 "snapshot?$n"
says --history
gets 400 'keys/k?snapshot=1'
gets 400 'keys/k?namespace=app&snapshot=0'
gets 400 'keys/k?namespace=app&snapshot=now'
says 'GET /v1/snapshot'
gets 400 'snapshot?namespace=app&at=-30s'
says 'ago=30s'
gets 200 'snapshot?namespace=app&at=now'
gets 410 'keys?namespace=app&snapshot=1'
gets 410 'snapshot?namespace=app&ago=1h'
gets 400 'snapshot?namespace=app&at=18000000000000000000'

case_of 'bad input writes nothing'
for arguments in '' prefix= from=; do gets 400 "keys?$n&$arguments" -X DELETE; done
gets 400 "keys?$n&prefix=d" -X DELETE -H 'Idempotency-Key: range'
gets 400 "keys/bad?$n&ttl=0s" -X PUT -H 'Idempotency-Key: mended'
gets 200 "keys/mended?$n" -X PUT -H 'Idempotency-Key: mended'
for arguments in expct=1 expect= 'expect=0&expect=1' ttl=0s ttl=10 lease=c; do
    gets 400 "keys/bad?$n&$arguments" -X PUT
done
gets 409 "keys/bad?$n&lease=c&lease_version=1" -X PUT
for header in 'If-Match: "1"' 'If-None-Match: *' 'Content-Range: bytes 1-1/2'; do
    gets 400 "keys/bad?$n" -X PUT -d v -H "$header"
done
for size in 1100000 2200000; do
    head -c $size /dev/zero >"$tmp/large"
    gets 413 "keys/bad?$n" -T "$tmp/large"
done
truncate -s 200M "$tmp/large"
# refuses_early BYTES_MAX PATH CURL_OPTION...: checks that the large body gets 413 before more of it is sent.
refuses_early() {
    run 0 curl -sS --max-time 90 --expect100-timeout 60 -w '%{stderr}%{http_code} %{size_upload}' -T "$tmp/large" "http://$address/$2" "${@:3}"
    says '"TOO_LARGE"'
    [[ $err = '413 '* && ${err#* } -le $1 ]] || failed "\"$command\" gets the status and sends the bytes: $err"
}
for request in "PUT v1/keys/bad?$n" "POST v1/txn?$n" 'POST assertions' 'GET api/stores'; do
    refuses_early 0 "${request#* }" -X "${request% *}"
    refuses_early 30000000 "${request#* }" -X "${request% *}" -H 'Expect:'
    refuses_early 30000000 "${request#* }" -X "${request% *}" -H 'Transfer-Encoding: chunked'
done
for size in 3000000 100000000; do # a client that reads only after it has sent everything
    exec {fd}<>"/dev/tcp/${address/://}"
    printf 'PUT /v1/keys/bad HTTP/1.0\r\nContent-Length: %d\r\n\r\n' $size >&"$fd"
    head -c $size /dev/zero 1>&"$fd" 2>/dev/null
    ((($? == 0) == (size == 3000000))) || failed "the node is wrong about whether to read $size bytes"
    [[ $(head -1 <&"$fd") = *413* ]] || failed "$size bytes get no 413"
    exec {fd}>&-
done
gets 400 'keys/bad?ttl=1s' -X PUT
says '--mode txn'
gets 400 keys/ -X DELETE
gets 405 keys -X PUT
gets 404 nothing
gets 404 'keys/bad?namespace=nothing' -X PUT
gets 400 'keys?prefix=b&cursor=61'
gets 410 "watch?$n&mark=1"
gets 400 "watch?$n&mark=18000000000000000000"

case_of 'pages of other origins'
for header in 'Origin: null' 'Sec-Fetch-Site: cross-site' 'Sec-Fetch-Site: same-site' 'Host: other.invalid'; do
    gets 403 "keys/bad?$n" -X PUT -H "$header"
    gets 403 "keys/d?$n" -H "$header" -H 'Sec-Fetch-Mode: navigate'
    says '."}' # no line end in the message
done
gets 200 "keys/d?$n" -H 'Host: kv.example.com:443'
gets 415 "txn?$n" -d '{"writes":[{"put":"bad","value":""}]}'
gets 404 "keys/bad?$n"
gets 200 "keys/d?$n&raw" --head
says 'application/octet-stream'
says nosniff

case_of 'each request of a burst gets a status'
run 0 curl -sS --max-time 90 -Z --parallel-immediate --parallel-max 300 -X PUT -d v -o "$tmp/burst#1" \
    -w '%{http_code} %header{retry-after}\n' "http://$address/v1/keys/burst/[1-300]?$n"
written=$(grep -c '^200 $' <<<"$out")
((written >= 20 && written + $(grep -c '^503 1$' <<<"$out") == 300)) || failed "the statuses are $(sort <<<"$out" | uniq -c)"
gets 200 "keys?$n&prefix=burst/&limit=300"
[ "$(jq '.rows | length' <<<"$out")" = "$written" ] || failed 'a refused write was done'

# send TARGET: sends a GET on a new connection $fd.
send() {
    exec {fd}<>"/dev/tcp/${address/://}"
    printf 'GET /v1/%s HTTP/1.%d\r\n\r\n' "$1" "${2:-0}" >&"$fd"
}
case_of 'connections beyond the limit get 503, except those of probes'
kept=()
sleep 1.1 # since the last refusal, after which connections end with their response
for _ in {1..20}; do
    send "keys/d?$n" 1 && kept+=("$fd")
    read -r -t 60 line <&"$fd"
    [[ $line = *200* ]] || failed "a connection below the limit gets $line"
done
gets 503 "keys/d?$n" -i
says 'Retry-After: 1'
says http.connections_max
run 0 curl -sS --max-time 60 --fail "http://$address/readyz"
for fd in "${kept[@]}"; do exec {fd}>&-; done
until_does http "keys/d?$n" --fail

case_of 'stalled connections make room for probes, and get 503'
kept=()
for _ in {1..60}; do exec {fd}<>"/dev/tcp/${address/://}" && printf 'GET /' >&"$fd" && kept+=("$fd"); done
run 0 curl -sS --max-time 60 --fail "http://$address/readyz"
read -r -t 60 line <&"${kept[0]}"
[[ $line = *503* ]] || failed "the oldest gets $line"
for fd in "${kept[@]}"; do exec {fd}>&-; done

case_of 'watches leave room for other requests, and end with the node'
for i in {1..8}; do
    send "watch?$n&key=quiet$i&mark=$mark&wait=60s"
    case $i in 1) first=$fd ;; 2) second=$fd ;; esac
done
until_says 'flotilla_http_watches 8' curl -sS "http://$address/metrics"
gets 503 "watch?$n&key=quiet&mark=$mark" -i
says 'Retry-After: 1'
says http.watches_max
gets 200 "keys/d?$n"
exec {second}>&- # an abandoned watch frees its place, and the others wait on
until_does http "watch?$n&key=quiet&mark=$mark&wait=1ms" --fail
gets 200 "keys/quiet1?$n" -X PUT
response=$(cat <&"$first")
[[ $response = *'"key":"quiet1"'* ]] || failed "the watch gets $response"
node_stop || failed 'the node did not stop cleanly'
[[ $(cat <&"$fd") = *'"events":[],"mark"'* ]] || failed 'a watch gets no mark when the node stops'
finish
