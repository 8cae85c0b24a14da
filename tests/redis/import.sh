#!/usr/bin/env bash
# `flotilla redis import` copies all keys of a redis-server, and says what to do when it cannot.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
unset REDISCLI_AUTH FLOTILLA_CERTS
PATH=/usr/bin:$PATH
redis='' importer=''
clean_up() { for each in $redis $importer; do kill -KILL "$each" && wait "$each"; done; } 2>/dev/null

run 0 "$f" cert authority "$tmp/ca"
run 0 "$f" cert node "$tmp/ca" "$tmp/store1" --hosts 127.0.0.1
run 0 "$f" cert user "$tmp/ca" "$tmp/anna"
run 0 "$f" cert authority "$tmp/stranger"
for i in 1 2 3; do cluster_ports[i]=$(free_port) || die 'there is no free port'; done
from=127.0.0.1:${cluster_ports[1]} from_tls=127.0.0.1:${cluster_ports[2]} to=127.0.0.1:${cluster_ports[3]}
redis-server --bind 127.0.0.1 --port "${from#*:}" --dir "$tmp" --save '' --tls-port "${from_tls#*:}" \
    --tls-cert-file "$tmp/store1/node.crt" --tls-key-file "$tmp/store1/node.key" --tls-ca-cert-file "$tmp/ca/ca.crt" >"$tmp/redis.log" &
redis=$!
node_new "$tmp/node" "redis = { address = '$to', databases = { 'zero', 'one' } }, storage = { ballast_bytes = 0, segment_bytes = '16MiB' },
  tls = { cert_file = '$tmp/store1/node.crt', key_file = '$tmp/store1/node.key', ca_file = '$tmp/ca/ca.crt', node_names = 'store*' }," || die 'init failed'
node_start || die 'the node did not start'
old() { redis-cli -p "${from#*:}" "$@"; }
new() { redis-cli -p "${to#*:}" "$@"; }
import() { "$f" redis import -o json --merge "$@"; }
until_says PONG old ping
run 0 python3 tests/redis/import_data.py fill "${from#*:}"
until_does "$f" namespace create zero --mode redis

case_of 'a database without its namespace'
run 3 import "$from"
errs 'cannot take database 1, so nothing was copied'
run 0 new dbsize
is 0
run 0 "$f" namespace create one --mode redis
until_says 0 new -n 1 dbsize

case_of 'all types, over keys that exist'
run 0 new rpush 'list:200*8' old
run 0 new hset small:7 old 1
run 0 new set small:8 old ex 1000
run 3 "$f" redis import "$from"
errs 'database 0 of Flotilla already has keys'
run 0 new get small:8
is old
run 0 import "$from"
says '"keys": 2539'
run 0 python3 tests/redis/import_data.py compare "${from#*:}" "${to#*:}"

case_of 'from one database of Flotilla to another, and back'
run 3 import "$to" --db 0
errs 'onto itself'
for step in '0 1' '1 0'; do
    run 0 new -n "${step#* }" flushdb
    run 0 import "$to" --db "${step% *}" --to-db "${step#* }"
done
run 0 new -n 1 flushdb
run 0 import "$from" --db 1
run 0 python3 tests/redis/import_data.py compare "${from#*:}" "${to#*:}"

case_of 'an overdue key of a paused copy deletes no live one'
run 0 new -n 1 hset session:fields user old
run 0 new -n 1 hpexpire session:fields 8000 fields 1 user
run 0 new -n 1 set session old px 8000
run 0 "$f" backup create "$tmp/backup"
run 0 "$f" namespace drop zero --yes
run 0 "$f" restore "$tmp/backup" -n one --as zero --paused
until_says 0 new -n 1 exists session
run 0 new -n 1 set session renewed
run 0 new -n 1 hset session:fields user renewed
run 1 import "$to" --db 0 --to-db 1 --match 'session*'
errs 'its time to live is over'
run 0 new -n 1 hget session:fields user
is renewed
run 0 new -n 1 get session
is renewed
run 0 new -n 1 keys '*flotilla-import*'
is ''
run 0 "$f" namespace drop zero --yes
run 0 "$f" namespace create zero --mode redis

case_of 'a HyperLogLog, a library and notifications'
run 0 old -n 5 pfadd visitors anna ben
run 0 old function load $'#!lua name=shop\nredis.register_function("one", function() return 1 end)'
run 0 old config set notify-keyspace-events Ex
run 0 import "$from" --db 5 --to-db 1
says '"libraries": 1'
until_says 2 new -n 1 pfcount visitors
until_says 1 new -n 1 fcall one 0
until_says xE new config get notify-keyspace-events
run 0 old -n 5 flushdb
run 0 old function flush
run 0 old config set notify-keyspace-events ''
run 0 new config set notify-keyspace-events ''

case_of 'a part'
run 0 import "$from" --db 0 --to-db 1 --match 'small:99*' --to "$to"
says '"keys": 11'
run 0 new -n 1 get small:999
is 999

case_of 'a source without PEXPIRETIME'
run 0 old acl setuser default -pexpiretime
run 0 import "$from" --db 0 --to-db 1 --match 'small:[13]'
run 0 test "$(new -n 1 ttl small:1)" -gt 3000 -a "$(new -n 1 ttl small:1)" -le 3600 -a "$(new -n 1 ttl small:3)" = -1
run 0 old acl setuser default +pexpiretime

case_of 'a key that cannot be copied'
run 0 old -n 5 mset "$(printf %05000d 0)" long short 1
run 1 import "$from" --db 5 --to-db 1
errs '0..." is not copied: '
says '"keys": 1'
says '"skipped": 1'
run 0 old -n 5 flushdb

case_of 'wrong servers'
run 2 import "redis://:secret@$from"
errs 'must be HOST:PORT'
run 3 import "$to"
errs 'is Flotilla, not Redis'
run 3 import "$from" --to "$from"
errs 'is not Flotilla, so nothing is written'
run '3|4' import "$from_tls"
errs 'whether it needs TLS (--from-tls'
run 4 import "$from" --to "$to" --from-tls --timeout 500
errs 'If it has no TLS, leave out the TLS options (--from-tls'
run 4 import "127.0.0.1:$(free_port)"
errs 'Connection refused'

case_of 'a source that hangs, and Ctrl-C'
kill -STOP $redis
run 4 import "$from" --to "$to" --timeout 500
errs 'has not answered in time'
kill -CONT $redis
run 0 old ping
run 0 new flushdb
env --default-signal=INT "$f" redis import --merge "$from" 2>"$tmp/interrupted" &
importer=$!
while kill -STOP $importer && [ "$(new dbsize)" = 0 ]; do kill -CONT $importer && sleep 0.02; done
kill -INT $importer
kill -CONT $importer
run 130 wait $importer
importer=''
run 0 cat "$tmp/interrupted"
says 'interrupted after'

case_of 'TLS and passwords of the source'
run 0 import "$from_tls" --db 1 --from-certs "$tmp/anna"
run 4 import "$from_tls" --db 1 --from-certs "$tmp/stranger"
errs 'has failed: '
run 4 import "localhost:${from_tls#*:}" --db 1 --from-certs "$tmp/anna"
errs 'hostname mismatch'
run 0 old config set tls-auth-clients no
run 0 env SSL_CERT_FILE="$tmp/ca/ca.crt" "$f" redis import --merge "$from_tls" --db 1 --from-tls
run 0 old acl setuser reader on '>read me' '~*' +@read +@connection +info
run 0 old config set requirepass secret
run 3 import "$from" --db 1
errs 'wants a login: give its password with'
run 3 env REDISCLI_AUTH=guess "$f" redis import "$from" --db 1
errs WRONGPASS
export REDISCLI_AUTH=secret
run 0 import "$from" --db 1
echo 'read me' >"$tmp/password"
run 0 import "$from" --db 1 --from-user reader --from-password-file "$tmp/password"

case_of 'users of the target'
admin() { "$f" --certs "$tmp/anna" "$@"; }
run 0 admin user create anna
run 0 admin user create ben
run 0 admin user grant ben write -n one
run 0 admin user password ben --file "$tmp/password"
until_says '"keys": 1' import "$from" --db 1 --certs "$tmp/anna"
as_ben=(--certs "$tmp/anna" --user ben --password-file "$tmp/password" --to "$to")
until_says '"keys": 1' import "$from" --db 1 "${as_ben[@]}"
run 3 import "$from" --db 0 "${as_ben[@]}"
errs NOPERM
errs 'flotilla user grant USER write'

case_of 'a user without the right operate, and one without write'
run 0 "$f" cert user "$tmp/ca" "$tmp/ben"
run 0 "$f" cert user "$tmp/ca" "$tmp/carl"
run 2 import "$from" --db 1 --certs "$tmp/ben"
errs 'operate'
errs "could not read the node's redis.address: name it with --to"
run 0 import "$from" --db 1 --certs "$tmp/ben" --to "$to"
run 3 import "$from" --db 1 --certs "$tmp/carl" --to "$to"
errs 'check that the user of the certificate exists'
run 0 admin user create carl
run 0 admin user grant carl read -n one
until_says '"skipped": 1' import "$from" --db 1 --certs "$tmp/carl" --to "$to"
run 3 import "$from" --db 0 --to-db 1 --certs "$tmp/carl" --to "$to"
errs 'flotilla user grant USER write'
errs 'stopped after 0 keys. No key was replaced'
finish
