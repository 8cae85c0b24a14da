#!/usr/bin/env bash
# Tests the encryption of a cluster that other machines can reach: which certificates are accepted, and which errors
# clients with other certificates get.
# The nodes run in a network namespace of their own, and their address is not a loopback address. So connections to it
# are treated like those from other machines.
if [ -z "${FLOTILLA_TLS_TEST:-}" ]; then
    own=(unshare --net)
    [ "$(id -u)" = 0 ] || own+=(--map-root-user)
    "${own[@]}" true 2>/dev/null || {
        echo "SKIP: this machine allows no networks of its own (unshare --net)"
        exit 77
    }
    FLOTILLA_TLS_TEST=1 exec "${own[@]}" bash "$0"
fi
ip link set lo up && ip address add 10.99.0.1/32 dev lo || exit 2
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
cluster_host=10.99.0.1

# files DIR NAME: prints the option `tls` for the certificate DIR/NAME.crt.
files() { echo "tls = { cert_file = '$1/$2.crt', key_file = '$1/$2.key', ca_file = '$1/ca.crt' },"; }

case_of 'certificates'
run 0 "$f" cert authority "$tmp/ca"
run 3 "$f" cert authority "$tmp/ca"
errs 'never overwritten'
# The directory of a gateway has the authority's certificate, but not its key. The commands below must write nothing
# into it: the key of another authority there would keep the gateway from renewing its certificate.
mkdir "$tmp/gateway" && cp "$tmp/ca/ca.crt" "$tmp/gateway/"
run 2 "$f" cert user "$tmp/gateway" "$tmp/anna"
errs 'the key is on every store'
run 3 "$f" cert authority "$tmp/gateway"
errs 'never overwritten'
run 3 "$f" cert user "$tmp/ca" "$tmp/gateway"
errs 'never overwritten'
run 0 ls "$tmp/gateway"
is ca.crt
run 0 "$f" cert node "$tmp/ca" "$tmp/store" --hosts db1.example,10.99.0.1
says 'node.crt'
run 0 openssl verify -CAfile "$tmp/ca/ca.crt" -verify_hostname db1.example -verify_ip 10.99.0.1 "$tmp/store/node.crt"
run 3 "$f" cert node "$tmp/ca" "$tmp/port" --hosts db1.example:7700
errs 'without a port'
run 0 "$f" cert user "$tmp/ca" "$tmp/anna"
run 0 "$f" cert authority "$tmp/others"
run 0 "$f" cert user "$tmp/others" "$tmp/eve"
run 0 stat -c %a "$tmp/store/node.key"
is 600
# A node whose certificate files are missing must exit with 1, so that systemd restarts it. Another program may have
# written the files by then.
echo "return { data_dir = '$tmp/late', $(files "$tmp/later" node) }" >"$tmp/late.lua"
run 1 "$f" start --config "$tmp/late.lua"
errs 'could not read the certificates'

case_of 'a key of another type than the certificate'
run 0 "$f" cert node "$tmp/ca" "$tmp/later"
run 0 "$f" cert user "$tmp/ca" "$tmp/mixed"
run 0 openssl genpkey -algorithm ed25519 -out "$tmp/later/node.key"
cp "$tmp/later/node.key" "$tmp/mixed/user.key"
run 1 "$f" start --config "$tmp/late.lua"
errs 'the key does not belong to the certificate'
run 2 "$f" --certs "$tmp/mixed" kv get k
errs 'has no private key that matches the certificate'

case_of 'stores that are made apart from each other have no common authority'
run 1 cluster_new "$tmp/plain" 2
errs 'need the same authority'

case_of 'three nodes'
# Makes the revocation list of the authority with openssl, as an administrator would.
printf '[ca]\ndefault_ca = ours\n[ours]\ndatabase = %s/index\ndefault_md = sha256\ndefault_crl_days = 30\n' "$tmp" >"$tmp/ca.cnf"
: >"$tmp/index"
openssl_ca() { openssl ca -config "$tmp/ca.cnf" -keyfile "$tmp/ca/ca.key" -cert "$tmp/ca/ca.crt" "$@"; }
run 0 openssl_ca -gencrl -out "$tmp/list.pem"
# The nodes also get the option `crl_file`: $list replaces the text "ca_file" in their option `tls`.
store=$(files "$tmp/store" node) list="crl_file = '$tmp/list.pem', ca_file"
cluster_new "$tmp" 3 "${store/ca_file/$list}" || die 'init failed'
# The nodes listen on all addresses, so that programs on the same machine reach them over loopback.
for i in 1 2 3; do
    port=${cluster_ports[i]}
    sed -i "3s/.*/address = '0.0.0.0:$port', advertise_address = '10.99.0.1:$port',/" "$tmp/$i.lua"
    cluster_start $i || die "node $i did not start"
done
run 0 cmp "$tmp/list.pem" "$tmp/1/REVOKED" # the node's copy of the list
export FLOTILLA_CERTS=$tmp/anna
until_does "$f" kv put k v
run 0 "$f" kv get k
is v
head -c 700000 /dev/urandom | base64 -w 0 >"$tmp/large"
run 0 sh -c '"$0" kv put large - <"$1"' "$f" "$tmp/large"
run 0 "$f" kv get large
is "$(cat "$tmp/large")"
until_says '"ok": true' "$f" region check -o json

case_of 'the cipher'
cipher() { openssl s_client -connect "10.99.0.1:${cluster_ports[1]}" -brief "$@" </dev/null 2>&1 | grep Ciphersuite; }
run 0 cipher
says TLS_AES_128_GCM_SHA256
run 0 cipher -ciphersuites TLS_AES_256_GCM_SHA384
says TLS_AES_256_GCM_SHA384

case_of 'who is refused'
run 3 env FLOTILLA_CERTS= "$f" kv get k
errs 'only with TLS'
run 4 "$f" --certs "$tmp/eve" kv get k
errs 'ca.crt is that of another cluster'
cp "$tmp/ca/ca.crt" "$tmp/eve/"
run 4 "$f" --certs "$tmp/eve" kv get k
errs 'does not accept our certificate'
run 2 "$f" --certs "$tmp/nobody" kv get k
errs "$tmp/nobody/user.crt\": No such file"
run 2 "$f" --certs "$tmp/ca" kv get k
errs 'with a password add --user NAME'

case_of 'a revocation list'
run 0 "$f" cert user "$tmp/ca" "$tmp/bob"
run 0 "$f" --certs "$tmp/bob" kv get k
run 1 "$f" cert revoke bob
errs 'tls.crl_file'
run 0 openssl_ca -revoke "$tmp/bob/user.crt"
run 0 openssl_ca -gencrl -out "$tmp/list.pem"
kill -HUP "${cluster_pids[@]}"
for i in 1 2 3; do
    until_says 'the changed revocation list is used' cat "$tmp/$i.log"
    run 4 "$f" --certs "$tmp/bob" -e "10.99.0.1:${cluster_ports[i]}" kv get k
    errs 'because it was revoked'
done

case_of 'a client with a revocation list'
mkdir "$tmp/careful" && cp "$tmp"/anna/* "$tmp/list.pem" "$tmp/careful" && mv "$tmp/careful/list.pem" "$tmp/careful/ca.crl"
run 0 "$f" --certs "$tmp/careful" kv get k
run 0 openssl_ca -revoke "$tmp/store/node.crt"
run 0 openssl_ca -gencrl -out "$tmp/careful/ca.crl"
run 4 "$f" --certs "$tmp/careful" kv get k
errs 'the list "'"$tmp/careful/ca.crl"

case_of 'a damaged revocation list'
cp "$tmp/ca/ca.crt" "$tmp/list.pem"
kill -HUP "${cluster_pids[1]}"
until_says 'the revocation list stays as it was' cat "$tmp/1.log"
run 4 "$f" --certs "$tmp/bob" -e "10.99.0.1:${cluster_ports[1]}" kv get k
run 0 "$f" kv get k

case_of 'programs on the machine of a node need no certificate'
for ((i = 1; i <= 3000; i++)); do printf '{"key_text":"row%d","value_text":"v"}\n' $i; done >"$tmp/rows"
for i in 1 2 3; do
    run 0 env FLOTILLA_CERTS= "$f" -e "127.0.0.1:${cluster_ports[i]}" kv load "$tmp/rows"
    run 0 env FLOTILLA_CERTS= "$f" -e "127.0.0.1:${cluster_ports[i]}" tso
done

case_of 'a node that joins'
run 1 cluster_join "$tmp" 4 "$(files "$tmp/anna" user)"
errs 'this certificate is not for servers'
run 0 "$f" cert node "$tmp/others" "$tmp/foreign"
run 1 cluster_join "$tmp" 4 "$(files "$tmp/foreign" node)"
errs 'the certificate of the other side is not accepted'
cluster_join "$tmp" 4 "$(files "$tmp/store" node)" && cluster_start 4 || die 'node 4 did not join'
until_says ":${cluster_ports[4]} " "$f" store list

case_of 'a node whose certificate changes'
run 0 "$f" cert node "$tmp/ca" "$tmp/next" --days 900
cp "$tmp"/next/node.* "$tmp/store/"
kill -HUP "${cluster_pids[1]}"
until_says 'new connections use the changed certificates' cat "$tmp/1.log"
run 0 "$f" kv get k -e "10.99.0.1:${cluster_ports[1]}"
is v
cluster_stop || failed 'a node did not stop cleanly'
finish
