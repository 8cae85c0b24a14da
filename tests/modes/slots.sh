#!/usr/bin/env bash
# Slots, on real processes: namespaces for assertions or with a shard function are split inside their buckets, and a
# restore gives slots to namespaces that have none.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
region_of() { "$f" region find -n "$1" "shard=$2" -o json | grep -m1 '"id"'; } # NAMESPACE SHARD_KEY
# isolate NAMESPACE: gives the slot of alice a region of its own, by splits at its bucket, before it and after it.
isolate() {
    for _ in 1 2 3; do until_does "$f" region split -n "$1" shard=alice; done
    [ "$(region_of "$1" alice)" != "$(region_of "$1" bob)" ] || failed "$1 has alice and bob in one region"
    run 1 "$f" region split -n "$1" shard=alice
    errs 'a slot cannot be divided'
}
# rows CUSTOMERS FACTS: prints all keys with their versions, and all assertions with their stamps.
rows() {
    "$f" -n "$1" kv scan --raw -o raw && "$f" -n "$1" kv scan --cas -o raw &&
        "$f" -n "$2" assert query --predicate is -o json | grep '"stamp"' &&
        "$f" -n "$2" assert query alice -o json | grep '"stamp"'
}
# begins_at KEY START: succeeds if the region of a key of "named", in base64, has this start key.
begins_at() { "$f" admin region.find namespace=named "key={\"base64\":\"$1\"}" | awk '$1 == "start_key" { print $2 }' | grep -qxF "$2"; }
same_rows() { [ "$(rows "$@" 2>/dev/null)" = "$(cat "$tmp/rows")" ]; }

cluster_run "$tmp" 1 'policy = { interval_ms = 100 }, storage = { ballast_bytes = 0 },'
echo "return function(key) return key:match('^[^/]*') end" >"$tmp/head.lua"
run 0 "$f" assert keygen "$tmp/key"

case_of 'a new namespace has slots, and the mode that was requested'
until_does "$f" namespace create new --mode assertion --buckets 1
run 0 "$f" admin namespace.list -o json
says '"slots": 128'
says '"mode": "assertion:1"'
isolate new
run 2 "$f" namespace create odd --mode assertion --slots 3
run 3 "$f" namespace create odd --mode hash --slots 2
errs 'grows without slots'

run 0 "$f" namespace create many --mode assertion --buckets 1000 --slots 1
run 3 "$f" namespace create odd --mode assertion --buckets 1000 --slots 2
errs 'at most 999 buckets'
run 1 "$f" namespace create odd --mode hash --slots 128 --shard-by "$tmp/head.lua"
errs 'buckets times slots may be 1 to 4096'

case_of 'commands name a place by its bucket, and take the keys that they show'
run 0 "$f" namespace create named --mode assertion --buckets 8 -o raw
id=${out%%$'\t'*}
for key in AAQ= AASD AAU=; do until_does "$f" admin region.split namespace=named "key={\"base64\":\"$key\"}"; done
until_does begins_at AASD "$id:\\x00\\x04\\x83" # bucket 4, slot 3
until_does begins_at AASC "$id:\\x00\\x04"
run 0 "$f" admin region.list limit=1 "after={\"base64\":\"$(printf '%s:\0\4' "$id" | base64)\"}"
says "$id:\\x00\\x04\\x83"

case_of 'a namespace without slots grows too'
run 0 "$f" namespace create customers --mode hash --buckets 1 --slots 1 --shard-by "$tmp/head.lua"
run 0 "$f" namespace create facts --mode assertion --buckets 1 --slots 1
for name in alice bob carol dave; do
    until_does "$f" -n customers kv put "$name/city" Oslo
    run 0 "$f" -n customers kv cas "$name/visits" --expect 0 1
    until_does "$f" -n facts assert new --key "$tmp/key" $name is here
done
longest=alice/$(printf %04088d 0) # 4,094 bytes
run 0 "$f" -n customers kv put "$longest" long
rows customers facts >"$tmp/rows" 2>/dev/null
[ "$(wc -l <"$tmp/rows")" = 14 ] || die "void: rows are missing: $(cat "$tmp/rows")"
until_does "$f" admin region.split namespace=facts 'key={"base64":"AAA="}'
for _ in 1 2; do until_does "$f" region split -n facts shard=alice; done
run 0 "$f" -n facts assert new --key "$tmp/key" alice is here -o raw
says true # a duplicate
until_does "$f" -n facts assert new --key "$tmp/key" alice is late
run 0 "$f" -n facts assert reindex
rows customers facts >"$tmp/rows" 2>/dev/null
[ "$(wc -l <"$tmp/rows")" = 16 ] || failed "the new assertion is not listed once in each index: $(cat "$tmp/rows")"
until_does "$f" region split -n customers shard=bob # at its bucket
run 1 "$f" region split -n customers shard=bob
errs 'a rule with split_key'

case_of 'a restore gives it slots'
run 0 "$f" backup create "$tmp/1.backup"
for name in customers facts; do
    run 0 "$f" restore "$tmp/1.backup" --namespace $name --as ${name}2 --buckets 1
    isolate ${name}2
done
until_does same_rows customers2 facts2
run 0 "$f" -n customers2 kv get bob/city
run 0 "$f" -n facts2 assert new --key "$tmp/key" bob is here -o raw
says true # a duplicate
run 2 "$f" restore "$tmp/1.backup" --namespace default --as other --buckets 4

case_of 'a restore keeps the assertions of late slots'
run 0 "$f" restore "$tmp/1.backup" --namespace facts --as late
until_does same_rows customers late
until_does "$f" admin region.split namespace=late 'key={"base64":"AAA="}'
for _ in 1 2; do until_does "$f" region split -n late shard=alice; done
run 0 "$f" -n late assert new --key "$tmp/key" alice is here -o raw
says true # a duplicate
until_does same_rows customers late

case_of 'with slots, too, a key has up to 4,094 bytes'
run 0 "$f" -n customers2 kv put "$longest" long
run 0 "$f" -n customers2 kv get "$longest" -o raw
is long
run 0 "$f" -n customers2 kv scan --prefix alice/0 --reverse -o raw
says "$longest"
run 3 "$f" -n customers2 kv put "${longest}0" long
errs 'the most is 4094'

case_of 'a backup keeps the slots, and an existing namespace keeps its own'
run 0 "$f" backup create "$tmp/2.backup"
run 0 "$f" restore "$tmp/2.backup" --namespace facts2 --as facts3
run 0 "$f" namespace create customers3 --mode hash --buckets 1 --shard-by "$tmp/head.lua"
run 0 "$f" restore "$tmp/2.backup" --namespace customers --as customers3
until_does same_rows customers3 facts3
run 0 "$f" -n customers3 kv get bob/city

finish
