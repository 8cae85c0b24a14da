#!/usr/bin/env bash
# Tests signed assertions on the command line, over HTTP and in the console.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

case_of 'a key is created once and only its owner can read it'
run 0 "$f" assert keygen "$tmp/me.key"
says author
[ "$(stat -c %a "$tmp/me.key")" = 600 ] || failed 'others may read the key'
run 3 "$f" assert keygen "$tmp/me.key"
errs 'never overwritten'
chmod 644 "$tmp/me.key"
run 2 "$f" assert sign --key "$tmp/me.key" a b c
errs 'chmod 600'
chmod 600 "$tmp/me.key"
run 2 "$f" assert sign --key tests/modes/assertions.sh a b c
run 2 "$f" assert sign a b c
errs '--key FILE is missing'
run 2 "$f" assert sign --key "$tmp/me.key" a b c --valid-from -9223372036854775808

case_of 'an assertion is signed and can be checked without the key'
run 0 "$f" assert sign --key "$tmp/me.key" urn:sensor/7 temperature 21.5 --valid-from 2026-01-02T03:04:05Z -o json
cp "$tmp/out" "$tmp/a.json"
says '"valid_from_ms": 1767323045000'
run 0 "$f" assert verify "$tmp/a.json"
says good
run 0 "$f" assert sign --key "$tmp/me.key" urn:sensor/7 temperature 21.5 --valid-from 1767323045000 -o json
cmp -s "$tmp/out" "$tmp/a.json" || failed 'the same statement has the same bytes'

case_of 'a changed assertion is refused with the reason'
sed 's/"21\.5"/"99"/; /"id"/d' "$tmp/a.json" >"$tmp/forged.json"
run 1 "$f" assert verify "$tmp/forged.json"
says WRONG_SIGNATURE
sed 's/"21\.5"/"99"/' "$tmp/a.json" >"$tmp/forged.json"
run 1 "$f" assert verify "$tmp/forged.json"
says WRONG_ID
{ tr -d '\n' <"$tmp/a.json" && echo && tr -d '\n' <"$tmp/forged.json"; } >"$tmp/two.jsonl"
run 1 "$f" assert verify "$tmp/two.jsonl"
says good
says WRONG_ID
errs '1 of 2'
{ printf '\357\273\277' && tr -d '\n' <"$tmp/a.json" && printf '\r\n\r\n \r\n' && tr -d '\n' <"$tmp/a.json"; } >"$tmp/windows.jsonl"
run 0 "$f" assert verify "$tmp/windows.jsonl" # with a byte order mark and empty lines
[ "$(grep -c good "$tmp/out")" = 2 ] || failed 'both lines are checked'
run 1 "$f" assert verify tests/modes/assertions.sh
head -c 60000 /dev/zero | tr '\0' x >"$tmp/payload"
run 0 "$f" assert sign --key "$tmp/me.key" a b c --payload "$tmp/payload" -o json
{
    printf '['
    for _ in {1..80}; do tr -d '\n' <"$tmp/out" && printf ',\n'; done
    tr -d '\n' <"$tmp/a.json" && printf ']\n'
} >"$tmp/long.json" # too long for the JSON parser, so each assertion must be parsed alone
run 0 "$f" assert verify "$tmp/long.json"
[ "$(grep -c good "$tmp/out")" = 81 ] || failed 'all assertions of a long list are checked'
head -c 4500000 "$tmp/long.json" >"$tmp/cut.json"
run 1 "$f" assert verify "$tmp/cut.json"
errs 'it is cut off'
run 2 "$f" assert sign --key "$tmp/me.key" "$(printf '%01025d' 0)" b c
errs 'longer than 1,024 bytes'

case_of 'over HTTP'
node_new "$tmp/node" || die 'init failed'
node_start || die 'the node did not start'
address=$(sed -n 's/^ready.*http on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$tmp/node/ready" | head -1)
[ -n "$address" ] || die 'the node does not say where it serves HTTP' # else curl could contact another server
url=http://$address/assertions
# http CODE ARGUMENTS...: runs curl and checks the status code; the response is in $out
http() {
    local want=$1 have
    shift
    have=$(curl --noproxy '*' -s -o "$tmp/out" -w '%{http_code}' "$@")
    out=$(cat "$tmp/out") command="curl $*" checks=$((checks + 1))
    [ "$have" = "$want" ] || failed "\"$command\" answers $have, not $want: $out"
}
json='Content-Type: application/json'
http 404 -H "$json" -d @"$tmp/a.json" "$url"
says 'flotilla namespace create assertions'
run 0 "$f" namespace create assertions --mode assertion --buckets 8
http 201 -H "$json" -d @"$tmp/a.json" "$url"
says '"duplicate":false'
id=$(sed -n 's/.*"id":"\([0-9a-f]*\)".*/\1/p' <<<"$out")
http 200 -H "$json" -d @"$tmp/a.json" "$url"
says '"duplicate":true'
http 404 -H "$json" -d @"$tmp/a.json" "$url?namespace=assertions%00x"
http 415 -d @"$tmp/a.json" "$url"
says 'Content-Type: application/json"}'
sed 's/"21\.5"/"99"/; /"id"/d' "$tmp/a.json" >"$tmp/forged.json"
http 400 -H "$json" -d @"$tmp/forged.json" "$url"
says WRONG_SIGNATURE
http 400 -H "$json" -d '{"subject":"a","subject":"b"}' "$url"
says JSON_DUPLICATE_MEMBER
http 400 -H "$json" -d '{"colour":"red"}' "$url"
says JSON_UNKNOWN_MEMBER
# The error quotes this unknown name, shortened. The limit falls inside an é, but no half character may be left.
http 400 -H "$json" -d "{\"a$(printf 'é%.0s' {1..30})\":1}" "$url"
says 'éé\""}'
http 207 -H "$json" -d "[$(cat "$tmp/a.json"),$(cat "$tmp/forged.json")]" "$url"
says WRONG_SIGNATURE
http 200 "$url/$id"
cp "$tmp/out" "$tmp/back.json"
run 0 "$f" assert verify "$tmp/back.json"
# a well-formed id that no assertion here has
http 404 "$url/01c2dbefc5c4462b896b99af8dfa88c3fd248f93ba7bd5d984a1bb322abf7290de"
http 400 "$url/7"
http 200 "$url?subject=urn%3Asensor%2F7"
says "$id"
cp "$tmp/out" "$tmp/page.json"
run 0 "$f" assert verify "$tmp/page.json"
says good
sed 's/"21\.5"/"99"/' "$tmp/page.json" >"$tmp/forged.json"
run 1 "$f" assert verify "$tmp/forged.json"
# A forged assertion must not pass as an empty page of results by having the member "assertions".
sed 's/"21\.5"/"99"/; s/^{/{"assertions":[],/' "$tmp/back.json" >"$tmp/forged.json"
run 1 "$f" assert verify "$tmp/forged.json"
says JSON_UNKNOWN_MEMBER
http 200 "$url?subject=urn"
says '"assertions":[]'
http 400 "$url?subject=a&order=up"
http 400 "$url?subject=a&predicat=b"
http 400 "$url?subject=a&subject=b"
says 'each once'
http 400 "$url?subject=a&at"
http 200 "$url?predicate=b&order=oldest"
http 400 "$url/$id?namspace=facts"
head -c 3000000 /dev/zero >"$tmp/long"
http 413 -H "$json" --data-binary @"$tmp/long" "$url"
says '"TOO_LARGE"'
http 405 -X DELETE "$url/$id"
says 'assertions never change'

case_of 'in a table'
me=$("$f" assert get "$id" -o raw | cut -f5 | cut -c1-8)
run 0 "$f" assert new --key "$tmp/me.key" urn:sensor/7 temperature 23 --valid-from -86400000 --supersedes "$id"
run 0 "$f" assert query urn:sensor/7
[ "$(sed -n 2p "$tmp/out")" = "urn:sensor/7  temperature  23      1969-12-31T00:00:00Z  $me  " ] || failed "the first row is another one: $out"
says "21.5    2026-01-02T03:04:05Z  $me  yes"
run 0 "$f" assert query urn:sensor/7 -o raw
[ "$(cut -f2,4,9 "$tmp/out")" = $'urn:sensor/7\t23\t-86400000\nurn:sensor/7\t21.5\t1767323045000' ] || failed "other columns: $out"
run 0 "$f" assert query urn:sensor/7 --oldest-first
[[ $(sed -n 2p "$tmp/out") = *21.5*yes ]] || failed "the oldest one is not marked: $out"
run 0 "$f" assert query urn:sensor/7 --limit 1
[ "$(wc -l <"$tmp/out")" = 2 ] || failed "one row: $out"
errs 'there are more'
run 0 "$f" assert query urn:sensor/7 --limit 2
[ -s "$tmp/err" ] && failed "two of two, and yet: $(cat "$tmp/err")"
run 0 "$f" assert query urn:sensor
errs 'no such assertions'
run 0 "$f" assert chain urn:sensor/7 temperature --ids
says "$id"
run 1 "$f" assert chain urn:sensor/7 colour
errs 'no assertion found with predicate colour and subject urn:sensor/7'

case_of 'in the console'
run 0 "$f" console --eval "assertions.find 'urn:sensor/7'"
says 'n  subject       predicate    object  since'
says '2  urn:sensor/7  temperature  21.5    2026-01-02T03:04:05Z'
run 0 "$f" console --eval "assertions.find { predicate = 'temperature', limit = 1 }; return assertions.show(1)"
says 'object         23'
run 0 "$f" console --eval "assertions.show '$id'" -o json
cp "$tmp/out" "$tmp/back.json"
run 0 "$f" assert verify "$tmp/back.json"
run 0 "$f" assert sign --key "$tmp/me.key" valve is open -o json
run 0 "$f" console --eval "assertions.append [[$out]]"
says 'false'
run 0 "$f" assert query valve
says open
run 1 "$f" console --eval "assertions.append '{}'"
errs 'lacks a member: "subject"'
run 1 "$f" console --eval "assertions.find { subject = 'valve', namespace = 'default' }"
errs 'is for keys and values'
run 1 "$f" console --eval "kv.scan { namespace = 'assertions' }"
errs 'is for signed assertions'
run 1 "$f" console --eval "assertions.show '01c2dbefc5c4462b896b99af8dfa88c3fd248f93ba7bd5d984a1bb322abf7290de'"
errs 'there is no such assertion'

case_of 'no condition of a query is ignored'
stamp=$("$f" assert get "$id" -o raw | cut -f7)
run 0 "$f" console --eval "return #assertions.find { subject = 'urn:sensor/7', at = '$stamp' }"
is 1
run 1 "$f" console --eval "assertions.find { subject = 'urn:sensor/7', at = $stamp }"
errs 'a stamp in quotes'
run 1 "$f" console --eval "assertions.find { subject = 'urn:sensor/7', predicat = 'colour' }"
errs 'no argument "predicat"'
run 1 "$f" console --eval "assertions.find { subject = 7, predicate = 'temperature' }"
run 0 "$f" console --eval "return #assertions.find { subject = 'urn:sensor/7', at = 0 }"
is 0
run 0 "$f" assert query urn:sensor/7 --at 0
errs 'no such assertions'
run 0 "$f" assert query urn:sensor/7 --at 0 --oldest-first --ids
says "$id"
http 200 "$url?predicate=temperature&at=0"
says '"assertions":[]'
http 400 "$url?subject=&predicate=temperature"
run 2 "$f" assert query '' --predicate temperature
run 2 "$f" assert chain urn:sensor/7 ''
run 1 "$f" console --eval "assertions.find { subject = '', predicate = 'temperature' }"
errs 'the subject is empty'
run 1 "$f" console --eval "assertions.find { subject = 'urn:sensor/7', predicate = '' }"
errs 'the predicate is empty'

case_of 'metrics and traces'
run 0 "$f" log level trace
run 0 "$f" assert new --key "$tmp/me.key" urn:sensor/7 temperature 22 -o json
id=$(sed -n 's/.*"id": *"\([0-9a-f]*\)".*/\1/p' <<<"$out") shard=$(sed -n 's/.*"shard": *\([0-9]*\).*/\1/p' <<<"$out")
run 0 "$f" log level info
run 0 "$f" admin log.tail lines=50 -o raw
[ "$(grep -c "msg=append_assertion assertion_id=$id shard_id=$shard " "$tmp/out")" = 1 ] || failed "no trace of $id in shard $shard: $out"
until_says 3 sh -c "curl --noproxy '*' -s http://$address/metrics | sed -n 's/^assertions_ingested_total{.*shard=\"$shard\"} //p'"
http 200 "http://$address/metrics"
says 'raft_commit_duration_ms{quantile="0.99"}'
says 'raft_leader_id{region="1"} 1'

case_of 'a chain crosses subjects and shards, and names the ids that are unknown'
# statement VERB SUBJECT OBJECT [OPTION...]: runs assert sign or assert new, and prints the id
statement() { "$f" assert "$1" --key "$tmp/me.key" "$2" owner "${@:3}" -o json | sed -n 's/.*"id": *"\([0-9a-f]*\)".*/\1/p'; }
oldest=$(statement sign house:1 ann) absent=$(statement sign house:0 zoe) # not submitted yet
middle=$(statement new house:2 bob --supersedes "$oldest")
newest=$(statement new house:3 eve --supersedes "$middle,$absent")
run 1 "$f" assert chain "$newest" -o raw
[ "$(cut -f1 <<<"$out")" = "$newest"$'\n'"$middle" ] || failed "not the known part of the chain: $out"
errs 'incomplete: 2 of 4 assertions are not known here'
[ "$(grep -oE '01[0-9a-f]{64}' "$tmp/err")" = "$absent"$'\n'"$oldest" ] || failed "other ids are named: $(cat "$tmp/err")"
statement new house:1 ann >/dev/null
statement new house:0 zoe >/dev/null
run 0 "$f" assert chain house:3 owner -o raw
[ "$(cut -f4 <<<"$out" | paste -sd' ')" = 'eve zoe bob ann' ] || failed "not the whole chain, in its order: $out"
[ "$(cut -f8 <<<"$out" | sort -u | wc -l)" -gt 1 ] || failed "void: the chain is in one shard: $out"

case_of 'a replacement that arrives first still replaces, and another author is named'
run 0 "$f" assert keygen "$tmp/you.key"
first=$(statement sign flat:1 ann)
second=$(statement sign flat:1 bob --supersedes "$first")
run 0 "$f" assert new --key "$tmp/you.key" flat:1 owner eve --supersedes "$second" -o raw
you=$("$f" assert query flat:1 -o raw | cut -f5 | cut -c1-8)
statement new flat:1 bob --supersedes "$first" >/dev/null
statement new flat:1 ann >/dev/null
run 1 "$f" assert chain flat:1 owner
errs 'several authors'
run 0 "$f" assert chain flat:1 owner --author "$("$f" assert get "$first" -o raw | cut -f5)" -o raw
[ "$(cut -f4 <<<"$out" | paste -sd' ')" = 'bob ann' ] || failed "another author's replacement counts: $out"
run 2 "$f" assert chain flat:1 owner --author "$you"
run 0 "$f" assert chain flat:1 owner --author any
[ "$(awk 'NR > 1 { print $3, $5, $6, $7, $8 }' "$tmp/out" | xargs)" = "eve $you bob $me yes, by $you ann $me yes" ] || failed "another chain: $out"
run 0 "$f" assert query flat:1 --limit 1
[[ $out = *ann*yes ]] || failed "its replacement is beyond the limit, and it is not marked: $out"

case_of 'an answer to another question is not shown'
run 0 "$f" assert new --key "$tmp/me.key" gate:a state closed -o raw
asked=$(cut -f1 <<<"$out")
run 0 "$f" assert new --key "$tmp/me.key" gate:b color green -o raw
other=$(cut -f1 <<<"$out")
# misled FROM TO ARGUMENTS...: runs flotilla assert through a proxy that replaces FROM by TO in its requests
misled() { luajit tests/modes/assertions_proxy.lua "${FLOTILLA_ENDPOINT##*:}" "$1" "$2" "$f" assert "${@:3}"; }
run 0 misled none none query gate:a
says closed
# Each item is FROM TO ARGUMENTS. The node answers the changed request, and the command must notice the wrong answer.
for question in "$asked $other get $asked" "$asked $other chain $asked" 'gate:a gate:b query gate:a' \
    'state color query --predicate state' 'gate:a gate:b chain gate:a color'; do
    read -ra words <<<"$question"
    run 3 misled "${words[@]}"
    errs 'match the request'
    [[ $out != *green* ]] || failed "the other assertion is shown: $out"
done

case_of 'assertions that do not fit into one response'
head -c 64000 /dev/zero | tr '\0' x >"$tmp/payload"
ids=()
for ((i = 0; i < 80; i++)); do
    ids+=("$("$f" assert new --key "$tmp/me.key" "large/$i" has payload --payload "$tmp/payload" -o raw | cut -f1)")
done
run 0 "$f" assert get "${ids[@]}"
[ "$(grep -c '^large/' "$tmp/out")" = 80 ] || failed "not all 80 assertions: $out"
http 200 "$url?predicate=has" # this page is too long to be parsed as one JSON text
cp "$tmp/out" "$tmp/page.json"
run 0 "$f" assert verify "$tmp/page.json"
[ "$(grep -c good "$tmp/out")" -gt 60 ] || failed "not all assertions of the page are checked: $out"
sed 's/}$/,"subject":"unsigned"}/' "$tmp/page.json" >"$tmp/forged.json"
run 1 "$f" assert verify "$tmp/forged.json"
node_stop || failed 'the node did not stop cleanly'

finish
