"""What overload.py, neighbours.py and quotas.py share: a cluster that clusters.sh has started, and
clients for its Redis and HTTP ports."""
import asyncio
import json
import os
import re
import ssl
import subprocess
from collections.abc import Iterable
from pathlib import Path

PROGRAM = os.environ['FLOTILLA']


class Cluster:
    def __init__(self, folder: Path) -> None:
        ready = ''.join(file.read_text() for file in sorted(folder.glob('*.ready')))
        self.folder = folder
        self.endpoints: list[str] = re.findall(r'listening on ([^\s,]*)', ready)
        self.redis_ports = [int(port) for port in re.findall(r'redis on \S*:(\d+)', ready)]
        self.http_ports = [int(port) for port in re.findall(r'http on \S*:(\d+)', ready)]

    def admin(self, *words: str, node: int = 0, may_fail: bool = False) -> str:
        done = subprocess.run([PROGRAM, *words, '-e', self.endpoints[node], '--timeout', '30000'],
                              capture_output=True, text=True)
        if done.returncode != 0 and not may_fail:
            raise RuntimeError(f'flotilla {" ".join(words)} has failed: {done.stderr}')
        return done.stdout

    def elections(self) -> int:
        words = 'metrics', '--prefix', 'flotilla_elections_total'
        return sum(int(self.admin(*words, node=i).split()[-1]) for i in range(len(self.endpoints)))


class RedisError(Exception):
    """`code` is an error reply's first word, UNDETERMINED without a reply, or NO_CONNECTION."""

    def __init__(self, code: str, message: str = '') -> None:
        super().__init__(code, message)
        self.code = code


class Redis:
    """A connection for one command at a time. After an error, the next command reconnects."""

    def __init__(self, port: int, database: int = 0, tls: ssl.SSLContext | None = None) -> None:
        self.port, self.database, self.tls = port, database, tls
        self.streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def connect(self) -> None:
        try:
            self.streams = await asyncio.open_connection('127.0.0.1', self.port, ssl=self.tls)
            await self.call('SELECT', self.database)
        except (OSError, RedisError) as error:
            raise RedisError('NO_CONNECTION', str(error)) from error

    def close(self) -> None:
        if self.streams:
            self.streams[1].transport.abort()
        self.streams = None

    async def call(self, *words: object) -> None:
        """The words must be ASCII, and the reply a single line."""
        if not self.streams:
            await self.connect()
        assert self.streams
        reader, writer = self.streams
        command = f'*{len(words)}\r\n' + ''.join(f'${len(str(w))}\r\n{w}\r\n' for w in words)
        try:
            writer.write(command.encode())
            reply = (await reader.readline()).decode()
        except OSError:
            reply = ''
        except asyncio.CancelledError:
            self.close()
            raise
        if not reply or reply[0] == '-':
            self.close()
            raise RedisError(reply[1:].split()[0] if reply else 'UNDETERMINED', reply)


class HttpError(Exception):
    """`code` is the field `error` of the response."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code


class Http:
    """A connection for one request at a time, to the paths below /v1."""

    def __init__(self, port: int, namespace: str) -> None:
        self.port, self.namespace = port, namespace
        self.streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    def close(self) -> None:
        if self.streams:
            self.streams[1].transport.abort()
        self.streams = None

    async def call(self, method: str, path: str, body: str) -> None:
        """The body must be ASCII."""
        self.streams = self.streams or await asyncio.open_connection('127.0.0.1', self.port)
        reader, writer = self.streams
        writer.write(f'{method} /v1/{path}?namespace={self.namespace} HTTP/1.1\r\n'
                     'Host: localhost\r\nContent-Type: application/json\r\n'
                     f'Content-Length: {len(body)}\r\n\r\n{body}'.encode())
        head = (await reader.readuntil(b'\r\n\r\n')).decode().lower()
        answer = await reader.readexactly(int(re.findall(r'content-length: (\d+)', head)[0]))
        if 'connection: close' in head:
            self.close()
        if head.split()[1] != '200':
            error = json.loads(answer)
            raise HttpError(error['error'], error['message'])


def slow_script(strings: int, key: str) -> tuple[object, ...]:
    """Returns a Redis command that formats so many strings, and increments the key."""
    return 'EVAL', f'''local t = {{}}
        for i = 1, {strings} do t[i % 50] = string.format('%d %f', i, i / 3) end
        return redis.call('incr', KEYS[1])''', 1, key


def quantile(values: Iterable[float], share: float) -> float:
    ordered = sorted(values)
    return ordered[int(len(ordered) * share)] if ordered else float('nan')


def verdict(is_met: bool) -> str:
    return 'met' if is_met else 'MISSED'
