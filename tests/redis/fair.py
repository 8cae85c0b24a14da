"""Tests that no Redis client harms another. fair.sh starts the node.

    fair.py PORT NODE_PID FOLDER [TEST...]

The node has 8 MiB for its connections. The user "shop" may write all keys, "reader" may read those
that begin with "feed:", and "outsider" and "debtor" have no right.
"""
import contextlib
import functools
import os
import re
import signal
import socket
import ssl
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from resp import Connection, Word, encode

PORT, PID, FOLDER = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
CONNECTIONS_MAX = 110
opened: list[Connection] = []


@functools.cache
def context_of(user: str) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=f'{FOLDER}/ca/ca.crt')
    context.check_hostname = False
    context.load_cert_chain(f'{FOLDER}/{user}/user.crt', f'{FOLDER}/{user}/user.key')
    return context


def log_in(user: str) -> Connection:
    c = Connection(PORT)
    c.socket = context_of(user).wrap_socket(c.socket)
    c.input = c.socket.makefile('rb')
    return c


def connect(user: str = 'root') -> Connection:
    """The connection is closed after the test."""
    c = log_in(user)
    opened.append(c)
    return c


def ask(c: Connection, *command: Word) -> Any:
    return c.call(*command).value


def info(name: str) -> int:
    found = re.search(name.encode() + rb'[:=](\d+)', ask(observer, 'INFO', 'ALL'))
    return int(found[1]) if found else 0


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, 'the condition is still false'
        time.sleep(0.02)


def subscribers(count: int) -> list[Connection]:
    """Every second one uses TLS."""
    clients = [connect('reader' if i % 2 else 'root') for i in range(count)]
    for c in clients:
        ask(c, 'SUBSCRIBE', 'feed:all')
    return clients


def stall_uploads(user: str, count: int) -> None:
    """Returns when these connections have made memory short."""
    def upload(c: Connection) -> None:
        with contextlib.suppress(OSError):
            c.socket.sendall(encode(['ECHO', 'x' * 1_000_000])[:500_000])

    clients = [connect(user) for _ in range(count)]
    assert all(ask(c, 'PING') == b'PONG' for c in clients)
    for c in clients:
        sender = threading.Thread(target=upload, args=(c,), daemon=True)
        sender.start()
        sender.join(0.02)
    until(lambda: ask(observer, 'CLIENT', 'LIST').count(b' qbuf=0 ') <= 1)


# ---- Shared bytes are held once ----

def test_many_clients_call_one_script() -> None:
    name = ask(observer, 'SCRIPT', 'LOAD', 'return redis.call("INCR", "n") --' + 'x' * 300_000)
    clients = [connect() for _ in range(100)]
    assert all(ask(c, 'PING') == b'PONG' for c in clients)
    os.kill(PID, signal.SIGSTOP)  # so that the commands arrive together
    for c in clients:
        c.socket.sendall(encode(['EVALSHA', name, 0]))
    os.kill(PID, signal.SIGCONT)
    assert sorted(int(c.read().value) for c in clients) == list(range(1, 101))


def test_a_script_that_the_leader_lacks_runs_once() -> None:
    first, second = (ask(observer, 'SCRIPT', 'LOAD', f'return redis.call("INCRBY", "m", {n})')
                     for n in (10, 100))
    replies = observer.pipeline([['INCR', 'm'], ['EVALSHA', first, 0], ['INCR', 'm']])
    assert [reply.value for reply in replies] == [b'1', b'11', b'12']
    block = observer.pipeline([['MULTI'], ['INCR', 'm'], ['PING'], ['EVALSHA', second, 0],
                               ['EVALSHA', first, 0], ['EXEC']])[-1]
    assert [reply.value for reply in block.value] == [b'13', b'PONG', b'113', b'123']
    assert ask(observer, 'SCRIPT', 'FLUSH') == b'OK'
    assert ask(observer, 'EVALSHA', first, 0).startswith(b'NOSCRIPT')


def test_large_messages_reach_all_subscribers() -> None:
    clients, texts = subscribers(60), [os.urandom(n) for n in (900_000, 1, 5000, 70_000, 2)]
    for text in texts:
        assert ask(observer, 'PUBLISH', 'feed:all', text) == b'60'
    for c in clients:
        assert [c.read().value[2].value for _ in texts] == texts
        assert ask(c, 'PING')[0].value == b'pong'


# ---- A client that keeps up stays ----

def test_a_publisher_does_not_outrun_the_node() -> None:
    clients, text = subscribers(100), 'x' * 200
    replies = observer.pipeline([['PUBLISH', 'feed:all', text]] * 500)
    assert {reply.value for reply in replies} == {b'100'}
    pushes = encode(['message', 'feed:all', text]) * 500
    assert all(c.input.read(len(pushes)) == pushes for c in clients)


def test_only_the_subscribers_that_do_not_read_are_closed() -> None:
    clients, text = subscribers(8), b'x' * 400_000
    for _ in range(200):
        receivers = ask(observer, 'PUBLISH', 'feed:all', text)
        assert all(c.read().value[2].value == text for c in clients[:4])
        if receivers == b'4':
            return
    raise AssertionError('the others are still connected')


def test_the_user_who_holds_most_is_closed_first() -> None:
    shop, outsiders = connect('shop'), [connect('outsider') for _ in range(40)]
    shop.pipeline([['MULTI'], ['SET', 'held', 'x' * 900_000]])
    evicted = info('evicted_clients')
    for i, c in enumerate(outsiders):
        with contextlib.suppress(OSError):
            c.pipeline([['PSUBSCRIBE', f'{i}:{n}:' + 'x' * 3000] for n in range(80)])
    assert info('evicted_clients') > evicted
    assert ask(shop, 'EXEC')[0].value == b'OK'


# ---- Users take turns ----

def test_a_user_has_a_share_of_the_memory() -> None:
    stall_uploads('outsider', 6)
    evicted = info('evicted_clients')
    assert ask(connect('shop'), 'SET', 'page', 'x' * 100_000) == b'OK'
    assert info('evicted_clients') == evicted


def test_users_take_turns_with_large_commands() -> None:
    stall_uploads('outsider', 40)
    assert ask(connect('shop'), 'SET', 'page', 'x' * 1_500_000) == b'OK'
    assert ask(observer, 'CLIENT', 'LIST').count(b'user=outsider') > 20


def test_stalled_uploads_give_way_to_their_own_user() -> None:
    stall_uploads('shop', 6)
    assert ask(connect('shop'), 'SET', 'page', 'x' * 1_500_000) == b'OK'


def test_a_large_reply_does_not_wait_for_all_stalled_clients_of_its_user() -> None:
    c = connect('shop')
    assert ask(c, 'SET', 'page', 'x' * 1_000_000) == b'OK'
    stall_uploads('shop', 40)
    assert len(ask(c, 'GET', 'page')) == 1_000_000
    assert ask(observer, 'CLIENT', 'LIST').count(b'user=shop') > 30


def test_a_begun_command_does_not_keep_the_buffer_of_a_large_one() -> None:
    for _ in range(5):
        c = connect()
        c.socket.sendall(encode(['ECHO', 'x' * 900_000]) + encode(['ECHO', 'next'])[:-3])
        assert len(c.read().value) == 900_000
    assert info('used_memory') < 4_500_000


def test_a_user_in_debt_does_not_keep_the_turn() -> None:
    def send(c: Connection) -> None:
        with contextlib.suppress(OSError):
            c.socket.sendall(encode(['SET', 'a', 'x' * 1_900_000]))

    ask(observer, 'CONFIG', 'RESETSTAT')
    for c in [connect('debtor') for _ in range(3)]:  # each command costs eight seconds
        threading.Thread(target=send, args=(c,), daemon=True).start()
    until(lambda: info('errorstat_NOPERM:count') == 1)
    assert ask(connect('shop'), 'SET', 'page', 'x' * 1_500_000) == b'OK'
    assert info('errorstat_NOPERM:count') == 1  # the others still wait


def test_a_user_evicts_only_its_own_scripts() -> None:
    shop, reader = connect('shop'), connect('reader')
    ask(reader, 'EVAL_RO', 'return 7', 0)  # being the first to send it gives no power over it
    names = [ask(shop, 'SCRIPT', 'LOAD', 'return 7'), ask(reader, 'SCRIPT', 'LOAD', 'return 8')]
    for i in range(6):
        ask(reader, 'EVAL_RO', f'return {i} --' + 'x' * 500_000, 0)
    assert [reply.value for reply in ask(shop, 'SCRIPT', 'EXISTS', *names)] == [b'1', b'1']
    for i in range(6):
        ask(reader, 'SCRIPT', 'LOAD', f'return {i} --' + 'y' * 500_000)
    assert [reply.value for reply in ask(shop, 'SCRIPT', 'EXISTS', *names)] == [b'1', b'0']


def test_each_user_has_its_own_patterns() -> None:
    outsider, shop = connect('outsider'), connect('shop')
    for i in range(20):
        ask(outsider, 'PSUBSCRIBE', '*' + 'a' * 2000 + str(i))
    ask(outsider, 'PSUBSCRIBE', 'a*')
    ask(shop, 'PSUBSCRIBE', 'a*')
    assert ask(observer, 'PUBSUB', 'NUMPAT') == b'21'
    assert ask(observer, 'PUBLISH', 'a' * 4000, 'x') == b'1'
    assert ask(outsider, 'PING')[0].value == b'pong'  # matching would have exceeded their share


def test_patterns_follow_a_login() -> None:
    c = connect('outsider')
    ask(c, 'HELLO', 3)
    c.socket.sendall(encode(['PSUBSCRIBE', 'jobs:*']) + encode(['AUTH', 'shop', 'secret']))
    while c.input.readline() != b'+OK\r\n':
        pass
    assert ask(observer, 'PUBLISH', 'jobs:1', 'x') == b'1'
    c.socket.sendall(encode(['PUNSUBSCRIBE', 'jobs:*']))
    until(lambda: ask(observer, 'PUBLISH', 'jobs:1', 'x') == b'0')


def test_outsiders_make_room_for_users_with_rights() -> None:
    outsiders = [connect('outsider') for _ in range(CONNECTIONS_MAX)]
    replies = [ask(c, 'PING') for c in outsiders]
    assert replies[-2:] == [b'PONG', b'ERR max number of clients reached']
    assert ask(connect('shop'), 'PING') == b'PONG'
    assert outsiders[0].input.read() == b''


# ---- Work is charged to the user who causes it ----

def test_the_calls_of_a_outsider_wait_for_its_credit() -> None:
    outsiders, shop = [connect('outsider') for _ in range(40)], connect('shop')
    assert all(ask(c, 'PING') == b'PONG' for c in outsiders)
    for c in outsiders:
        c.socket.sendall(encode(['KEYS', '[^a]' * 10_000]))
    until(lambda: info('cmdstat_keys:calls') > 0)
    assert ask(shop, 'SET', 'a', 1) == b'OK'
    assert info('cmdstat_keys:calls') < len(outsiders)


def test_lists_of_clients_leave_time_for_others() -> None:
    clients = [connect('reader') for _ in range(50)]
    assert all(ask(c, 'PING') == b'PONG' for c in clients)
    clients[0].socket.sendall(b'CLIENT REPLY OFF\r\nMULTI\r\n' + b'CLIENT LIST\r\n' * 30_000
                              + b'EXEC\r\n')
    until(lambda: re.search(rb'flags=x .* cmd=exec', ask(observer, 'CLIENT', 'LIST')))


def test_the_last_filter_of_a_name_counts() -> None:
    victim = connect()
    filters = ['ID', '1'] * 1000 + ['ID', ask(victim, 'CLIENT', 'ID')]
    assert ask(observer, 'CLIENT', 'KILL', *filters, 'TYPE') == b'ERR syntax error'
    assert ask(observer, 'CLIENT', 'KILL', *filters, 'TYPE', 'pubsub') == b'0'
    assert ask(observer, 'CLIENT', 'KILL', *filters) == b'1'


observer = log_in('root')
until(lambda: connect('shop').call('SET', 'a', 0).kind == '+')
for test_name, test in list(globals().items()):
    if test_name.startswith('test_') and (len(sys.argv) == 4 or test_name in sys.argv[4:]):
        ask(observer, 'CLIENT', 'KILL', 'SKIPME', 'yes')
        ask(observer, 'SCRIPT', 'FLUSH')
        while opened:
            with contextlib.suppress(OSError):
                opened.pop().socket.shutdown(socket.SHUT_RDWR)
        began = time.monotonic()
        test()
        print(f'{test_name}: {time.monotonic() - began:.1f} s', flush=True)
