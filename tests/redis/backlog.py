"""Usage: backlog.py FLOTILLA PORT STORE_PID... GATEWAY_PID. All nodes have 4 GiB."""
import json
import os
import select
import signal
import subprocess
import sys
import time

from resp import Connection, encode

MIB = 1 << 20
COUNT = """local reply = { redis.call('INCR', KEYS[1]) }
for i = 1, ARGV[1] do reply[i + 1] = string.char(i):rep(2 ^ 20) end
return reply"""

flotilla, port = sys.argv[1], int(sys.argv[2])
*stores, gateway = map(int, sys.argv[3:])
c, other = Connection(port), Connection(port)
for connection in c, other:
    connection.socket.settimeout(600)
    connection.call('PING')


def bytes_read_by_gateway() -> int:
    with open(f'/proc/{gateway}/io') as counters:
        return int(counters.readline().split()[1])


def leader() -> int:
    """Waits for the end of an election, which a busy machine may cause at any time."""
    for _ in range(300):
        found = subprocess.run([flotilla, '-n', 'redis', 'region', 'find', 'count', '-o', 'json'],
                               stdout=subprocess.PIPE, check=False)
        store = int(json.loads(found.stdout).get('leader') or 0) if found.returncode == 0 else 0
        if store != 0:
            return stores[store - 1]
        time.sleep(0.2)
    raise AssertionError('the region has no leader')


def reply_beyond_the_limit_writes_nothing() -> None:
    assert b'more than %d bytes' % (128 * MIB) in c.call('EVAL', COUNT, 1, 'count', 128).value
    assert c.call('GET', 'count').value is None


def block_returns_what_it_deletes() -> None:
    c.call('SET', 'page', b'p' * MIB)
    reads = [['GET', 'page']] * 20
    block = c.pipeline([['MULTI'], *reads, ['UNWATCH'], ['DEL', 'page'], ['EXEC']])[-1]
    assert [each.value for each in block.value] == [b'p' * MIB] * 20 + [b'OK', b'1']


def largest_reply_outlasts_its_leader() -> None:
    victim, before = leader(), bytes_read_by_gateway()
    c.socket.sendall(encode(['EVAL', COUNT, 1, 'count', 127]))
    while bytes_read_by_gateway() < before + 8 * MIB:
        if select.select([c.socket], [], [], 0.002)[0]:
            break
    os.kill(victim, signal.SIGKILL)
    assert other.call('INCR', 'count').value == b'2'
    expected = [b'1'] + [bytes([i]) * MIB for i in range(1, 128)]
    assert [each.value for each in c.read().value] == expected
    assert c.call('GET', 'count').value == b'2'


reply_beyond_the_limit_writes_nothing()
block_returns_what_it_deletes()
largest_reply_outlasts_its_leader()
