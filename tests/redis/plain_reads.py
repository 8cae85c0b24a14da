"""MGET and DBSIZE through the front end of a node whose database is split at key:15000.

usage: plain_reads.py PORT PID
"""
import os
import signal
import sys
import threading
import time
from typing import List

from resp import Connection, Reply, Word, encode

PORT, PID = int(sys.argv[1]), int(sys.argv[2])
KEYS = 30000
client = Connection(PORT)


def same(reply: Reply, want: object) -> None:
    assert reply.value == want, f'{str(reply)[:300]} is not {str(want)[:300]}'


def send(commands: List[List[Word]]) -> None:
    assert all(reply.kind != '-' for reply in client.pipeline(commands))


def pairs(keys: List[str], value: Word) -> List[Word]:
    return [word for key in keys for word in (key, value)]


def test_dbsize_counts_only_the_keys_that_exist() -> None:
    keys = [f'key:{i:05}' for i in range(KEYS)]
    send([['MSET', *pairs(keys[i:i + 1000], 'v')] for i in range(0, KEYS, 1000)])
    send([['DEL', *keys[9000:9500], *keys[20000:21000:2]]])
    for key in keys[7000::1000]:
        send([['RPUSH', key + 'list', *range(300)], ['SET', key + '\0\0', 'v', 'EX', 1000],
              ['HSET', key + 'half', 'a', 1, 'b', 2],
              ['HPEXPIRE', key + 'half', 1, 'FIELDS', 1, 'a']])
    count = KEYS - 1000 + 3 * len(keys[7000::1000])
    for key in keys[7500::4000]:
        send([['SET', key + 'string', 'v', 'PX', 1], ['SADD', key + 'set', 1],
              ['PEXPIRE', key + 'set', 1],
              ['HSET', key + 'hash', 'a', 1], ['HPEXPIRE', key + 'hash', 1, 'FIELDS', 1, 'a']])
        time.sleep(0.003)
        same(client.call('DBSIZE'), b'%d' % count)
    replies = client.pipeline([['DEL', keys[-1]], ['DBSIZE'], ['DEL', keys[-2]]])
    same(replies[1], b'%d' % (count - 1))


def test_mget_shows_what_get_shows() -> None:
    send([['MSET', 'a', '', 'b\0', 'zero', 'c', b'\xffmarked', 'd', 'x' * 100000, 'z', 'far'],
          ['RPUSH', 'e', 1], ['SET', 'f', 'v', 'PX', 1], ['SET', 'g', 'v'], ['DEL', 'g']])
    time.sleep(0.003)
    for protocol in 2, 3:
        client.call('HELLO', protocol)
        for other in 'f', 'a', 'b\0', 'c', 'd', 'e', 'g', 'z', 'absent', '':
            reply = client.call('MGET', 'a', other, 'absent', 'b\0')
            keys = 'a', other if other != 'e' else 'absent', 'absent', 'b\0'
            same(reply, [client.call('GET', key) for key in keys])
    assert client.call('MGET', 'a', 'k' * 5000).kind == '-'
    assert client.call('MGET').kind == '-'


def test_mget_sees_all_of_a_write_or_nothing() -> None:
    """A large write is applied on another thread. After READONLY, the loop does not wait."""
    client.call('READONLY')
    keys = [f'a:{i}' for i in range(250)]
    done = threading.Event()

    def write() -> None:
        writer = Connection(PORT)
        try:
            for number in range(300):
                writer.call('MSET', *pairs(keys + ['z'] * (number % 4 == 0), f'{number:200}'))
                if number % 8 == 7:
                    writer.call('DEL', *keys)
        finally:
            done.set()

    thread = threading.Thread(target=write)
    thread.start()
    request, seen = encode(['MGET', *keys[:1], *keys[1:2] * 200, *keys[::5]]), set()
    while not done.is_set():
        client.socket.sendall(request * 4)
        for _ in range(4):
            values = set(client.read().value)
            assert len(values) == 1, f'one MGET has seen {len(values)} states'
            seen |= values
    thread.join()
    assert len(seen) > 10, f'void: it has seen only {len(seen)} states'


def test_pipeline_of_reads_lets_others_go_on() -> None:
    """The node stands still while two clients send, so it finds a pipeline and then a command."""
    for command, count in (b'MGET' + b' a' * 250, 40), (b'GET a', 4000):
        reader, other = Connection(PORT), Connection(PORT)
        for connection in reader, other:
            connection.call('READONLY')
            connection.call('GET', 'a')
        os.kill(PID, signal.SIGSTOP)
        try:
            time.sleep(0.1)
            reader.socket.sendall((command + b'\n') * count + b'CLIENT SETNAME done-%d\n' % count)
            other.socket.sendall(encode(['CLIENT', 'LIST']))
        finally:
            os.kill(PID, signal.SIGCONT)
        assert b'name=done-%d ' % count not in other.read().value, \
            f'{command[:4]!r} has held up the loop'
        replies = [reader.read() for _ in range(count + 1)]
        assert replies[:-1] == replies[:1] * count and replies[0].kind != '-', 'the replies differ'


for test in (test_dbsize_counts_only_the_keys_that_exist, test_mget_shows_what_get_shows,
             test_mget_sees_all_of_a_write_or_nothing, test_pipeline_of_reads_lets_others_go_on):
    test()
