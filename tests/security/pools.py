"""The clients of pools.sh: pools.py FOLDER. Each user has a namespace of its name."""
import json
import re
import socket
import ssl
import sys
import time
from http.client import HTTPSConnection
from pathlib import Path

FOLDER = Path(sys.argv[1])
CONNECTIONS, WATCHES = 24, 12
leaked: list[socket.socket] = []


def port(protocol: str) -> int:
    return int(re.findall(protocol + r' on \S*:(\d+)', (FOLDER / 'ready').read_text())[0])


def tls(user: str) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=FOLDER / 'ca/ca.crt')
    context.check_hostname = False
    context.load_cert_chain(FOLDER / user / 'user.crt', FOLDER / user / 'user.key')
    return context


def leak_redis(user: str) -> int:
    """Returns how many connections the user gets."""
    for count in range(2 * CONNECTIONS):
        link = tls(user).wrap_socket(socket.create_connection(('127.0.0.1', port('redis')), 60))
        leaked.append(link)
        link.sendall(b'PING\r\n')
        if link.recv(100) != b'+PONG\r\n':
            break
    return count


def send(user: str, target: str) -> HTTPSConnection:
    link = HTTPSConnection('127.0.0.1', port('http'), timeout=60, context=tls(user))
    link.request('GET', f'{target}&namespace={user}')
    return link


def ask(user: str, target: str) -> bytes:
    return send(user, target).getresponse().read()


def watch_from_now(user: str) -> str:
    return '/v1/watch?prefix=&mark=' + str(json.loads(ask(user, '/v1/watch?prefix='))['mark'])


def test_redis_connections() -> None:
    counts = [leak_redis(user) for user in ('noisy', 'light', 'root')]
    assert counts == [CONNECTIONS, 2, 8], counts


def test_http_connections() -> None:
    links = []
    for user in ['noisy'] * CONNECTIONS + ['light'] * 2 + ['root'] * 8:
        links.append(send(user, '/v1/keys?prefix='))
        assert b'"rows"' in links[-1].getresponse().read(), user
        # an upload that stalls
        links[-1].request('PUT', f'/v1/keys/k?namespace={user}', b'v', {'Content-Length': '2'})


def test_watches() -> None:
    target, deadline = watch_from_now('noisy'), time.monotonic() + 50
    links = [send('noisy', f'{target}&wait=60s') for _ in range(WATCHES)]
    while f'\nflotilla_http_watches {len(links)}\n'.encode() not in ask('root', '/metrics?'):
        assert time.monotonic() < deadline
        time.sleep(0.2)
    assert b'http.watches_max' in ask('noisy', f'{target}&wait=10ms')
    assert b'"events"' in ask('light', watch_from_now('light') + '&wait=10ms')


test_redis_connections()
test_http_connections()
test_watches()
