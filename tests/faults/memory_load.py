"""The load of memory.sh: memory_load.py PROGRAM FOLDER MIB.

It lasts until each client has succeeded a few times. Work may be too late or find the node
busy, but must never be told that it exceeds a budget. Small reads must all succeed.
"""
import collections
import json
import os
import re
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from http.client import HTTPException
from pathlib import Path

from resp import Connection

PROGRAM, FOLDER, MIB = sys.argv[1], Path(sys.argv[2]), int(sys.argv[3])
PAGE = os.urandom(490_000).hex().encode()
PAGES, ROUNDS = MIB // 8, 3
HOLD = "local t, page = {}, ('x'):rep(60000) for i = 1, %d do t[i] = page .. i end return #t"
done: collections.Counter[str] = collections.Counter()
errors: dict[str, str] = {}
mistakes: list[str] = []
stop = threading.Event()


def port(protocol: str, node: int = 1) -> int:
    ready = (FOLDER / f'{node}.ready').read_text()
    return int(re.findall(protocol + r' on \S*:(\d+)', ready)[0])


def http(path: str, body: bytes | None = None, method: str | None = None, node: int = 1) -> bytes:
    request = urllib.request.Request(f'http://127.0.0.1:{port("http", node)}{path}', body,
                                     method=method)
    try:
        with direct.open(request, timeout=120) as response:
            return bytes(response.read())
    except urllib.error.HTTPError as e:
        raise OSError(e.read()) from e


def command(*words: str) -> None:
    result = subprocess.run([PROGRAM, *words, '--timeout', '60000'], stdin=subprocess.DEVNULL,
                            stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=False)
    if result.returncode != 0:
        raise OSError(result.stderr)


def redis(*words: str | bytes) -> None:
    reply = Connection(port('redis')).call(*words)
    if reply.kind == '-':
        raise OSError(reply.value)


def metric(name: str, node: int = 1) -> float:
    return float(http('/metrics', node=node).decode().split(f'\nflotilla_{name} ')[1].split()[0])


def call(app: int, *arguments: object) -> None:
    command('call', '-n', f'app{app}', '--json', 'hold', *map(json.dumps, arguments))


def put(i: int) -> None:
    http(f'/v1/keys/{i % PAGES}?namespace=pages', PAGE, 'PUT')


def watch(_: int) -> None:
    path = '/v1/watch?namespace=pages&prefix='
    http(f'{path}&wait=2s&mark={json.loads(http(path))["mark"]}')


def copied(_: int) -> None:
    if all(metric('engine_bytes', node) < PAGES * len(PAGE) / 2 for node in (2, 3)):
        raise OSError('the new stores lack their copies')


# The number of clients, and what each does in its round i.
LOADS: dict[str, tuple[int, Callable[[int], object]]] = {
    'apps': (16, lambda i: call(1 + i % 16, 450, 'a')),
    'calls over regions': (32, lambda i: call(1, 160, f'a{i}', f'z{i}')),
    'scripts': (2, lambda i: redis('EVAL', HOLD % (MIB * 3.5), '0')),
    'consoles': (4, lambda i: command('console', '--eval', HOLD % 900)),
    'Redis values': (16, lambda i: redis('SET', 'a', PAGE) if i % 8 == 0 else redis('GET', 'a')),
    'puts': (8, put),
    'watches': (32, watch),
    'HTTP scans': (16, lambda i: http('/v1/keys?namespace=pages&prefix=')),
    'scans': (4, lambda i: command('kv', 'scan', '-n', 'pages', '--limit', '100', '-o', 'raw')),
    'backup': (1, lambda i: command('backup', 'create', '-')),
    'copies': (1, copied),
    'small reads': (1, lambda i: command('kv', 'get', 'small')),
    'small calls': (1, lambda i: call(2, 0, 'small')),
}


def client(name: str, i: int) -> None:
    clients, work = LOADS[name]
    rounds = 0
    while not stop.is_set() and (rounds < ROUNDS or 'small' in name):
        try:
            work(i + rounds * (clients + 1))
            rounds += 1
            done[name] += 1
        except (OSError, HTTPException) as e:
            errors[name] = str(e)
            if name == 'small reads' or re.search('budget|not enough memory', str(e), re.I):
                mistakes.append(f'{name}: {e}')
        stop.wait(2 - time.monotonic() % 2)  # all clients begin their rounds together


def until(condition: Callable[[], object], seconds: int) -> bool:
    end = time.monotonic() + seconds
    while not condition() and time.monotonic() < end:
        time.sleep(0.2)
    return bool(condition())


direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
command('kv', 'put', 'small', 'value')
for page in range(PAGES):
    put(page)
(FOLDER / 'loaded').touch()
assert until((FOLDER / 'joined').exists, 300)
threads = [threading.Thread(target=client, args=(name, i), daemon=True)
           for name, (count, _) in LOADS.items() for i in range(count)]
for thread in threads:
    thread.start()
served = until(lambda: all(done[name] >= ROUNDS * count for name, (count, _) in LOADS.items()), 300)
stop.set()
for thread in threads:
    thread.join()
print(dict(done))
assert served, errors
assert not mistakes, mistakes
assert until(lambda: metric('memory_used_bytes{part="lua"}') < 32 << 20 and
             metric('memory_used_bytes{part="requests"}') < 1 << 20, 90), 'idle, it keeps memory'
