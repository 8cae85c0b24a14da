"""The clients of closed.sh: closed.py PROGRAM FOLDER PORT. It creates the first user.

Methods, verbs, routes and Redis commands come from the product's own tables. So a new one must
refuse a client without credentials, or be added to a list below.
"""
import json
import re
import socket
import ssl
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

sys.path += ['tests/redis', 'tests/conformance']
from resp import Connection, encode  # noqa: E402
from suite.frames import crc32c  # noqa: E402

OPEN_METHODS = {'HELLO', 'LOGIN'}  # over plain TCP, LOGIN only says that it needs TLS
OPEN_VERBS = {'status', 'store.list', 'store.known', 'region.check'}
OPEN_ROUTES = {'/healthz', '/readyz', '/metrics'}
OPEN_COMMANDS = {'auth', 'quit', 'reset'}

PROGRAM, FOLDER, PORT = sys.argv[1], Path(sys.argv[2]), int(sys.argv[3])
PERMISSION_DENIED, UNIMPLEMENTED = 7, 12


def port(protocol: str) -> int:
    return int(re.findall(protocol + r' on \S*:(\d+)', (FOLDER / '1.ready').read_text())[0])


def find(pattern: str, *files: str) -> list[Any]:
    return [found for name in files for path in sorted(Path('runtime').glob(name))
            if not path.stem.endswith('_test') for found in re.findall(pattern, path.read_text())]


def anna(*words: str) -> str:
    return subprocess.check_output([PROGRAM, '--certs', FOLDER / 'anna', *words], text=True)


def tls(user: str = '') -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=FOLDER / 'ca/ca.crt')
    if user:
        context.load_cert_chain(FOLDER / user / 'user.crt', FOLDER / user / 'user.key')
    return context


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, 'the condition is still false'
        time.sleep(0.05)


def expect(what: str, answered: set[str], allowed: set[str], asked: int, at_least: int) -> None:
    assert answered == allowed, f'{what}: open {answered - allowed}, closed {allowed - answered}'
    assert asked >= at_least, f'{what}: only {asked} were found'


def field(number: int, data: bytes) -> bytes:
    return bytes([number << 3 | 2, len(data)]) + data


class Native:
    def __init__(self, hello: bytes = b'') -> None:
        self.socket = socket.create_connection(('127.0.0.1', PORT), 60)
        self.input = self.socket.makefile('rb')
        self.greeting = self.ask(METHODS['HELLO'], b'\x08\x01\x10\x01' + hello)

    def ask(self, method: int, body: bytes = b'') -> int:
        """Returns the status code."""
        head = struct.pack('<IBBHIQI', 24 + len(body), 1, 1, method, 0, 1, len(body))
        self.socket.sendall(head + struct.pack('<I', crc32c(head + bytes(4) + body)) + body)
        frame = self.input.read(struct.unpack('<I', self.input.read(4))[0])
        status = re.match(rb'\n[\x80-\xff]*[\x01-\x7f]\x08(.)', frame[24:], re.DOTALL)
        return status[1][0] if status else 0


def redis(user: str = '') -> Connection:
    c = Connection(port('redis'))
    if user:
        c.socket = tls(user).wrap_socket(c.socket, server_hostname='127.0.0.1')
        c.input = c.socket.makefile('rb')
    return c


def http(link: HTTPConnection, method: str, path: str) -> int:
    link.request(method, path, '{}' if method in ('POST', 'PUT') else None,
                 {'Content-Type': 'application/json'})
    response = link.getresponse()
    response.read()
    return response.status


def test_connections_from_before_the_first_user() -> None:
    page, subscriber, waiter = HTTPConnection('127.0.0.1', port('http')), redis(), redis()
    until(lambda: subscriber.call('SET', 'k', 'v').value == b'OK')
    assert http(page, 'GET', '/api/regions') == 200
    assert subscriber.call('SUBSCRIBE', 'channel').kind == '*'
    waiter.socket.sendall(encode(['BLPOP', 'jobs', 0]))
    native = Native()
    assert native.ask(METHODS['LIST_NAMESPACES']) == 0
    anna('user', 'create', 'anna')
    until(lambda: native.ask(METHODS['LIST_NAMESPACES']) == PERMISSION_DENIED)
    assert http(HTTPConnection('127.0.0.1', port('http')), 'GET', '/api/regions') == 403
    admin = redis('anna')
    assert admin.call('PUBLISH', 'channel', 'secret').value == b'0'
    assert admin.call('RPUSH', 'jobs', 'secret').value == b'1'
    assert subscriber.call('PING').value.startswith(b'NOAUTH')
    assert waiter.read().value.startswith(b'NOAUTH')


def test_methods() -> None:
    answered = {name for name, number in METHODS.items() if name == 'HELLO'
                or Native().ask(number) not in (PERMISSION_DENIED, UNIMPLEMENTED)}
    expect('methods', answered, OPEN_METHODS, len(METHODS), 55)


def test_a_client_that_says_it_is_a_store() -> None:
    cluster = bytes.fromhex(json.loads(anna('status', '-o', 'json'))['cluster_id'])
    # the feature "checks users", and an id
    assert Native(field(3, cluster) + b'\x28\x01\x30\x09').greeting == PERMISSION_DENIED


def test_verbs() -> None:
    verbs = [row['verb'] for row in json.loads(anna('admin', 'help', '-o', 'json'))]
    answered = {verb for verb in verbs
                if Native().ask(METHODS['ADMIN'], field(1, verb.encode())) != PERMISSION_DENIED}
    expect('verbs', answered, OPEN_VERBS, len(verbs), 70)


def test_routes() -> None:
    paths = set(find(r'"(/\w[\w/.-]*)"', 'node/http/*.[ch]', 'node/web/*.c'))
    paths |= {path + 'x' for path in paths if path.endswith('/')} | {'/', '/assertions/x'}
    paths |= {'/' + path.name for path in Path('runtime/node/web/page').iterdir()}
    verbs = find(r'(?s)verbs\[\] = \{(.*?)\}', 'node/http/verbs.c')[0]
    paths |= {'/api/verbs/' + verb for verb in re.findall(r'"(.*?)"', verbs)}
    plain, encrypted, context = set(), set(), tls()
    for path in paths:
        for method in 'GET', 'HEAD', 'POST', 'PUT', 'DELETE':
            # /v1 says that it has no such route before it asks who the client is
            refusals = (401, 403, 405, 404) if path in ('/v1/', '/v1/x') else (401, 403, 405)
            if http(HTTPConnection('127.0.0.1', port('http')), method, path) not in refusals:
                plain.add(path)
            link = HTTPSConnection('127.0.0.1', port('http'), context=context)
            if http(link, method, path) not in refusals:
                encrypted.add(path)
    expect('HTTP', plain, OPEN_ROUTES, len(paths), 40)
    expect('HTTPS', encrypted, OPEN_ROUTES - {'/metrics'}, len(paths), 40)
    assert http(HTTPConnection('127.0.0.1', port('http')), 'GET', '/metrics') == 200


def is_refused(name: str, before: list[list[str]]) -> bool:
    """Adds arguments until their number is right."""
    for count in range(10):
        reply = redis().pipeline([*before, [*name.split('|'), *['2'] * count]])[-1]
        if reply.kind != '-' or not reply.value.startswith(b'ERR wrong number of arguments'):
            break
    return reply.kind == '-' and reply.value.startswith((b'NOAUTH', b'ERR unknown subcommand'))


def test_redis_commands() -> None:
    names = {reply.value.decode() for reply in redis('anna').call('COMMAND', 'LIST').value}
    names |= set(find(r'OWN\("(.*?)"', 'node/redis/commands.c'))
    beginnings: list[list[list[str]]] = [[], [['AUTH', 'anna', 'wrong']]]
    for before in beginnings:
        answered = {name for name in names if not is_refused(name, before)}
        expect('Redis', answered, OPEN_COMMANDS, len(names), 200)


METHODS = {name: int(number, 16)
           for name, number in find(r'NET_(\w+) = (0x\w+)', 'net/method.h')}
for test_name, test in list(globals().items()):
    if test_name.startswith('test_'):
        test()
