#!/usr/bin/env bash
# shellcheck disable=SC2119
# Tests certificates that other tools have made: intermediate authorities, the default usages of Vault and cfssl,
# Ed25519 keys, and certificates that cannot serve their purpose.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

export FLOTILLA_NODE_NAMES='*'
authority='basicConstraints=critical,CA:TRUE keyUsage=keyCertSign,cRLSign'
both=extendedKeyUsage=serverAuth,clientAuth

# issue NAME SIGNER EXTENSIONS [DAYS]: makes NAME/user.key, and NAME/user.crt with the signer's certificate after it.
# NAME/ca.crt is that of the authority "ours". For a root, SIGNER is NAME. $organization begins the subject, and
# $serial is the serial number, if they are set.
issue() {
    local dir=$tmp/$1 by=(-CA "$tmp/$2/user.crt" -CAkey "$tmp/$2/user.key")
    [ "$1" != "$2" ] || by=(-key "$dir/user.key")
    [ -z "${serial:-}" ] || by+=(-set_serial "$serial")
    mkdir "$dir"
    ln -s ../ours.crt "$dir/ca.crt"
    openssl ecparam -genkey -name prime256v1 -out "$dir/user.key"
    openssl req -new -key "$dir/user.key" -subj "${organization:-}/CN=$1" |
        openssl x509 -req "${by[@]}" -days "${4:-90}" -extfile <(tr ' ' '\n' <<<"$3") -out "$dir/user.crt" 2>/dev/null ||
        die "no certificate for $1"
    [ "$1" = "$2" ] || openssl x509 -in "$tmp/$2/user.crt" >>"$dir/user.crt"
}
# configure CERTIFICATE CA_FILE [NODE_NAMES [OPTIONS]]: writes the config of the node.
configure() {
    node_dir=$tmp
    echo "return { data_dir = '$tmp/data', address = '127.0.0.1:0', http = { address = '127.0.0.1:0' },
      storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, ${4:-}
      tls = { cert_file = '$tmp/$1/user.crt', key_file = '$tmp/$1/user.key', ca_file = '$tmp/$2', node_names = '${3:-}' } }" \
        >"$tmp/node.lua"
}
restart() {
    node_stop
    configure "$@"
    node_start || die 'the node did not start'
}
as() { "$f" --certs "$tmp/$1" "${@:2}"; }
http() { curl --noproxy '*' -sS --max-time 20 "http://$(sed 's/.*http on //' "$tmp/ready")$1"; }

issue root root "$authority"
issue ours root "$authority"
issue sibling root "$authority"
openssl x509 -in "$tmp/ours/user.crt" >"$tmp/ours.crt"
issue db1 ours $both
issue anna ours extendedKeyUsage=clientAuth
issue shop ours $both
issue db2 sibling $both

case_of 'certificates that cannot serve their purpose'
issue server ours extendedKeyUsage=serverAuth
issue plain ours basicConstraints=CA:FALSE
issue narrow root "$authority extendedKeyUsage=serverAuth"
issue below narrow $both
issue expired ours $both -1
# These resemble Flotilla's own: the second has the order of extensions and the serial number of tools in Go.
leaf=basicConstraints=critical,CA:FALSE signs=keyUsage=critical,digitalSignature
organization=/O=Flotilla issue alike ours "$leaf $signs $both"
organization=/O=Flotilla serial=0x$(openssl rand -hex 16) issue reordered ours "$signs $both $leaf"
openssl x509 -in "$tmp/db1/user.crt" >"$tmp/leaf.crt"
while read -r code certificate ca names text; do
    configure "$certificate" "$ca" "${names#-}" "cluster = { join = '127.0.0.1:1' },"
    for what in init start; do
        run "$code" timeout 20 "$f" $what --config "$tmp/node.lua"
        errs "$text"
    done
done <<'CASES'
2 anna ours.crt - is not for servers
2 plain ours.crt - is not for servers
2 server ours.crt - is not for clients
2 below root/user.crt - is not for clients
2 shop ours.crt db* is not in tls.node_names
2 db1 ours.crt - set tls.node_names
2 alike ours.crt - set tls.node_names
2 reordered ours.crt - set tls.node_names
1 db1 leaf.crt - no CA certificate found
CASES
run 2 as server status
errs 'is not for clients'

configure expired ours.crt expired "cluster = { join = '127.0.0.1:1' },"
for what in init start; do
    run '1|2' timeout 20 "$f" $what --config "$tmp/node.lua"
    errs 'has expired'
done

case_of 'a store without others is created with such a certificate, and serves the clients of its machine'
for certificate in server expired; do
    configure $certificate ours.crt $certificate
    run 0 "$f" init --config "$tmp/node.lua"
    errs 'other nodes refuse'
    node_start || die 'the node did not start'
    until_does "$f" kv put k v
    node_stop
    rm -r "$tmp/data"
done
configure anna ours.crt
run 2 "$f" init --config "$tmp/node.lua"

case_of 'an intermediate authority as ca_file'
configure db1 ours.crt db1
run 0 "$f" init --config "$tmp/node.lua"
restart db1 ours.crt 'db*'
until_does as anna user create anna
run 4 as db2 status
errs 'does not accept our certificate'

case_of 'a store without others starts with a certificate that only its clients may accept'
restart plain ours.crt
until_does grep 'level=warn.*is not for servers' "$tmp/log"
restart server ours.crt
until_does grep 'level=warn.*is not for clients' "$tmp/log"
until_does as anna kv put k v
cp "$tmp"/anna/user.* "$tmp/server"
kill -HUP "$pid"
until_does grep 'level=error.*is not for servers' "$tmp/log"
run 0 as anna kv get k

case_of "a * in node_names matches no user, and no user gets a node's name"
restart db1 ours.crt '*' "policy = { session_deadline_ms = '100s', session_instructions = 1000000000000 },"
until_does as shop kv put k v
"$f" --certs "$tmp/shop" console --eval 'while true do status() end' 2>"$tmp/console.err" &
console=$!
until_does grep 'console opened.*node:shop' "$tmp/log"
run 0 as anna user create shop
wait $console
until_does grep 'connection was ended.*a user has the name' "$tmp/log"
run 3 as shop kv put k v
errs 'user "shop" may not write'
run 1 as anna user create db1
errs 'a node of this cluster has the name'

case_of 'node_names that list a user raise an alert'
restart db1 ours.crt 'db1, shop'
until_does as shop kv put k v
until_says 'The certificate of the user \"shop\" counts as a node' \
    curl --noproxy '*' -sSk --max-time 20 --cert "$tmp/anna/user.crt" --key "$tmp/anna/user.key" "https://$(sed 's/.*http on //' "$tmp/ready")/api/cluster"
until_says 'flotilla_user_has_node_certificate 1' http /metrics
until_does grep 'level=warn.*tls.node_names.*user=shop' "$tmp/log"

case_of 'without node_names, only flotilla cert node makes certificates of nodes'
mkdir "$tmp/signer" && cp "$tmp/ours.crt" "$tmp/signer/ca.crt" && cp "$tmp/ours/user.key" "$tmp/signer/ca.key"
run 0 "$f" cert node "$tmp/signer" "$tmp/made"
mv "$tmp/made/node.crt" "$tmp/made/user.crt" && mv "$tmp/made/node.key" "$tmp/made/user.key"
restart made ours/user.crt
until_does as anna kv put k v
run 3 as shop kv put k v
errs 'user "shop" may not write'

case_of 'and a root in ca_file stays trusted, with a warning'
run 3 as db2 status
errs 'there is no user "db2"'
until_does grep 'level=warn.*an intermediate authority and its parent' "$tmp/log"

case_of 'with node_names'
restart db1 ours/user.crt 'gateway, db*'
until_does as anna kv put k v
run 3 as shop kv put k v
errs 'user "shop" may not write'
run 4 as db2 status
errs 'does not accept our certificate'
until_says 'flotilla_user_has_node_certificate 0' http /metrics

case_of 'a client with node names'
FLOTILLA_NODE_NAMES='db*' run 0 as anna status
FLOTILLA_NODE_NAMES=db2 run 4 as anna status
errs 'not one of the node names "db2"'

case_of "a client without them takes no certificate of another tool for a node's"
FLOTILLA_NODE_NAMES='' run 4 as anna status
errs 'set FLOTILLA_NODE_NAMES'

case_of "a removed user's certificate stays dead with any authority"
run 0 as anna user remove shop
run 0 as anna user create shop
run 4 as shop status
errs revoked
run 0 as anna cert revoked
says shop
rm -r "$tmp/shop" && issue shop ours $both
run 0 as shop status

for algorithm in ed25519 ed448; do
    case_of "an authority with a key of $algorithm"
    ca=$tmp/$algorithm
    mkdir "$ca"
    run 0 openssl req -x509 -newkey $algorithm -nodes -subj /CN=ca -keyout "$ca/ca.key" -out "$ca/ca.crt"
    run 0 "$f" cert node "$ca" "$ca/node"
    run 0 "$f" cert user "$ca" "$ca/anna"
    mv "$ca/node/node.crt" "$ca/node/user.crt" && mv "$ca/node/node.key" "$ca/node/user.key"
    restart $algorithm/node $algorithm/ca.crt
    until_says v as $algorithm/anna kv get k
done
node_stop || failed 'the node did not stop cleanly'
finish
