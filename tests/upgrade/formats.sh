#!/usr/bin/env bash
# Tests that all commands still print the raw columns and the JSON fields that formats.txt records.
# After a release, `FLOTILLA=ITS_PROGRAM tests/upgrade/formats.sh --record` writes that file anew.
#
# The nodes run in a network of their own: on loopback they would make no certificates and tokens.
if [ -z "${FLOTILLA_FORMATS_TEST:-}" ]; then
    own=(unshare --net)
    [ "$(id -u)" = 0 ] || own+=(--map-root-user)
    "${own[@]}" true 2>/dev/null || {
        echo "SKIP: this machine allows no networks of its own (unshare --net)"
        exit 77
    }
    FLOTILLA_FORMATS_TEST=1 exec "${own[@]}" bash "$0" "$@"
fi
ip link set lo up && ip address add 10.99.0.1/32 dev lo || exit 2
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
root=$PWD cluster_dir=$tmp
export FLOTILLA_ENDPOINT=10.99.0.1:7701 FLOTILLA_CERTS=$tmp/anna
clean_up() { [ ! -f "$tmp/follower" ] || kill "$(<"$tmp/follower")"; }

# add_node N [OPTION...]: the options are those of `init`.
add_node() {
    echo "return { data_dir = '$tmp/$1', address = '10.99.0.1:770$1', http = { address = '' }, allow_faults = true,
      storage = { ballast_bytes = 0, segment_bytes = '4MiB' } }" >"$tmp/$1.lua"
    "$f" init --config "$tmp/$1.lua" "${@:2}" | sed -n 's/^created store \([0-9]*\) .*/\1/p' >"$tmp/store$1"
    cluster_start "$1" || die "node $1 did not start"
}
add_node 1
until_does "$f" cert user "$tmp/anna" --config "$tmp/1.lua"
until_does "$f" policy pause --repairs # so that only the commands move regions
for i in 2 3 4; do
    add_node $i --join $FLOTILLA_ENDPOINT --token "$("$f" cluster token --config "$tmp/1.lua" 2>/dev/null)"
done

cd "$tmp" || exit 2
mkdir -p policy/rules
echo 'return { may_lead = function() return true end }' >policy/rules/any.lua
echo 'a long password' >password
PATH=${f%/*}:$PATH python3 "$root/tests/upgrade/formats.py" "$root/tests/upgrade/formats.txt" "$@"
