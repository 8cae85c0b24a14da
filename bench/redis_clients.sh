#!/usr/bin/env bash
# Measures the memory of Redis clients with TLS and certificates: idle, and while they all get one message.
#
#   CLIENTS=1000 bench/redis_clients.sh        with the default config
#   CLIENTS=10000 REDIS_MEMORY=512MiB bench/redis_clients.sh
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
need_program
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'node_kill; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM
ulimit -n "$(ulimit -Hn)"

"$flotilla" cert authority "$tmp/ca" >/dev/null
"$flotilla" cert node "$tmp/ca" "$tmp/node" >/dev/null
"$flotilla" cert user "$tmp/ca" "$tmp/user" >/dev/null
node_new "$tmp" "storage = { ballast_bytes = 0 },
  tls = { cert_file = '$tmp/node/node.crt', key_file = '$tmp/node/node.key', ca_file = '$tmp/node/ca.crt' },
  redis = { address = '127.0.0.1:0', memory_bytes = '${REDIS_MEMORY:-0B}' }," || die 'init failed'
# shellcheck disable=SC2119
MALLOC_CONF=thp:never node_start || die 'the node did not start' # huge pages would blur the figures
port=$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/ready")
PYTHONPATH=$(dirname "$0")/../tests/redis python3 -B - "$port" "$pid" "$tmp" "${CLIENTS:-1000}" <<'PYTHON'
import re, ssl, sys
from concurrent.futures import ThreadPoolExecutor
from resp import Connection

port, pid, folder, count = int(sys.argv[1]), sys.argv[2], sys.argv[3], int(sys.argv[4])
context = ssl.create_default_context(cafile=f'{folder}/ca/ca.crt')
context.check_hostname = False
context.load_cert_chain(f'{folder}/user/user.crt', f'{folder}/user/user.key')
context.set_ecdh_curve('prime256v1')

def kib(name):
    return int(re.search(name + r':\s*(\d+)', open(f'/proc/{pid}/status').read())[1])

def connect(_):
    c = Connection(port)
    c.socket = context.wrap_socket(c.socket)
    c.input = c.socket.makefile('rb')
    reply = c.call('PING').value
    assert reply == b'PONG', reply
    return c

with ThreadPoolExecutor(8) as pool:
    clients = list(pool.map(connect, range(100)))
    before = kib('RssAnon')
    clients += pool.map(connect, range(count - 100))
print(f'{count} idle clients: {(kib("RssAnon") - before) / (count - 100):.1f} KiB each')
for c in clients: c.call('SUBSCRIBE', 'all')
before = kib('VmRSS')
Connection(port).call('PUBLISH', 'all', 'x' * 100_000)
assert all(len(c.read().value[2].value) == 100_000 for c in clients)
print(f'a message of 100 KB to all of them: {(kib("VmHWM") - before) // 1024} MiB more at the peak')
PYTHON
