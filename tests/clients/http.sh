#!/usr/bin/env bash
# shellcheck disable=SC2119
# Tests what HTTP requires of every server: HEAD, the header Allow, and whole URLs as targets. Also tests a name with
# only an IPv6 address in http.address, if the machine allows the test a file /etc/hosts of its own.
if [ -z "${FLOTILLA_HTTP_TEST:-}" ]; then
    own=(unshare --net --mount)
    [ "$(id -u)" = 0 ] || own+=(--map-root-user)
    ! "${own[@]}" true 2>/dev/null || FLOTILLA_HTTP_TEST=own exec "${own[@]}" bash "$0"
fi
[ -z "${FLOTILLA_HTTP_TEST:-}" ] || ip link set lo up || exit 2
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

# head_of PATH [CURL_OPTION...]: prints the status line and the headers of the response.
head_of() {
    curl --noproxy '*' -sS --max-time 20 -o /dev/null -D - "${@:2}" "http://$(sed 's/.*http on //' "$tmp/ready")$1"
}

node_new "$tmp" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
node_start || die 'the node did not start'
until_does "$f" namespace create assertions --mode assertion --buckets 4

for path in / /healthz /metrics /api/cluster '/assertions?subject=a'; do
    case_of "$path"
    until_says '200 OK' head_of "$path"
    run 0 head_of "$path" --head
    says '200 OK'
    run 0 head_of / --request-target "HTTP://localhost:80$path"
    says '200 OK'
    run 0 head_of "$path" -X PUT
    says ' 405 '
    says 'Allow: GET, HEAD'
done

case_of 'POST'
says 'Allow: GET, HEAD, POST'
run 0 head_of /assertions/00 -X POST
says $'Allow: GET, HEAD\r'

case_of 'the host of a whole URL replaces the header Host'
run 0 head_of / --request-target http://localhost -H 'Host: other.invalid'
says '200 OK'
run 0 head_of / --request-target http://other.invalid/
says ' 403 '

case_of 'a name with only an IPv6 address'
printf '::1 six.invalid\n' >"$tmp/hosts"
if [ -n "${FLOTILLA_HTTP_TEST:-}" ] && ip -6 address | grep -q ::1 && mount --bind "$tmp/hosts" /etc/hosts; then
    node_stop
    sed -i "s/http = .*/http = { address = 'six.invalid:0', allow_remote = true },/" "$tmp/node.lua"
    node_start || die 'the node did not start'
    run 0 head_of /healthz -6
    says '200 OK'
else
    echo 'SKIP: no IPv6, or no file /etc/hosts of its own'
fi
node_stop || failed 'the node did not stop cleanly'
finish
