#!/usr/bin/env bash
# Keys of several parts on the command line, in the console and on the web page.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
export no_proxy='*'

shop() { "$f" -n shop "$@"; }
regions() { curl -sS --max-time 90 -G "http://$address/api/regions" --data-urlencode "search=$1"; }

node_new "$tmp" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
address=$(sed 's/.*http on //' "$tmp/ready")
run 0 "$f" namespace create shop --mode txn

case_of 'the command line'
run 0 shop kv put --parts "('users', 10)" ten --stamp
mark=$out
run 0 shop txn --parts put "('users', 9)" nine put "('users', 9.5, 'ü')" "(1)" put "('users2', 1)" other
run 0 shop kv increment --parts "('visits', true)"
run 0 shop kv scan --parts --prefix "('users')" --keys-only
is "key
('users', 9)
('users', 9.5, 'ü')
('users', 10)"
run 0 shop kv get --hex b075736572730001a10a00
is 74656e
run 0 shop kv get --parts "('users', 9.5, 'ü')"
is '(1)'
run 0 shop kv scan --parts --from "('users', 10)" --to "('users')\\xff" -o json
says '"base64":"sHVzZXJzAAGhCgA="'
run 0 shop kv dump --parts --prefix "('users2')"
is '{"key":"sHVzZXJzMgABoQEA","value":"b3RoZXI="}'
run 0 shop watch --parts "('visits')" --mark "$mark" --count 1
says "('visits', true)"
run 2 shop kv get "('users', 10)"
errs 'add --parts'
run 2 shop kv scan --prefix "('users')"
errs 'add --parts'
run 2 shop kv delete "('users', 10)"
errs 'add --parts'
run 2 shop kv get --parts '(users, 10)'
errs 'byte 2 is wrong or missing: write strings in quotes'

case_of 'regions'
run 0 shop region split --parts "('users', 10)"
until_says ":('users', 10)" "$f" region list
run 0 shop region find --parts "('users', 11)"
says ":('users', 10)"
run 0 "$f" region why "$(shop region find --parts "('users', 11)" -o json | sed -n 's/^  "id": \([0-9]*\).*/\1/p')"
says ":('users', 10)"
run 0 shop region split --parts "\\x28'users', 10)"
until_says ":\"('users', 10)\"" "$f" region list
run 0 "$f" region list -o json
says ":('users', 10)"

case_of 'the console'
run 0 "$f" console --eval "use('shop'):scan { prefix = keys.encode('users', 9.5) }"
says "('users', 9.5, 'ü')"
run 0 "$f" console --eval "select(2, keys.decode(keys.encode('a', u64 '18446744073709551615')))"
is 18446744073709551615
run 0 "$f" console --eval 'keys.decode(keys.encode(-2 ^ 60))'
says ' -1152921504606846976'

case_of 'the web page'
until_says "\"start\":\"shop:('users', 10)\"" regions "shop:('users', 11)"
run 0 shop region split --parts '\x281)'
until_says '"start":"shop:\\x281)"' regions 'shop:\x281)'
finish
