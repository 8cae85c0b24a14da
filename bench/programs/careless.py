"""The careless applications of neighbours.sh. Each runs in a process of its own.

    careless.py NAME FOLDER CLUSTER_FOLDER

It prints a line when it has begun. On SIGTERM it prints how many of its requests have succeeded and
failed, and exits.
"""
import asyncio
import contextlib
import os
import signal
import ssl
import sys
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from subprocess import DEVNULL, CalledProcessError

import flotilla
from local_cluster import PROGRAM, Cluster, Redis, RedisError, slow_script

LIFE_SECONDS = 180  # in case nobody ends the process
outcomes: Counter[str] = Counter()


class Tenant:
    """A user with its namespaces. `folder` has the certificates."""

    def __init__(self, user: str, folder: Path, cluster: Cluster) -> None:
        self.user, self.cluster = user, cluster
        self.certs, self.rows_file = folder / user, folder / 'rows.json'
        self.tls = ssl.create_default_context(cafile=self.certs / 'ca.crt')
        self.tls.check_hostname = False
        self.tls.load_cert_chain(self.certs / 'user.crt', self.certs / 'user.key')

    async def connect(self, timeout: float = 10) -> flotilla.AsyncClient:
        return await flotilla.connect_async(
            ','.join(self.cluster.endpoints), namespace=self.user, timeout=timeout,
            ca_file=self.certs / 'ca.crt', cert_file=self.certs / 'user.crt',
            key_file=self.certs / 'user.key')

    def redis(self) -> Redis:
        ports = self.cluster.redis_ports
        return Redis(ports[len(ports) // 2], int(self.user == 'noisy'), self.tls)

    async def command(self, *words: str) -> None:
        process = await asyncio.create_subprocess_exec(
            PROGRAM, '--certs', self.certs, '-e', self.cluster.endpoints[0], '-n', self.user,
            *words, stdout=DEVNULL, stderr=DEVNULL)
        if status := await process.wait():
            raise CalledProcessError(status, words)

    async def load_rows(self) -> None:
        await self.command('kv', 'load', '--text', str(self.rows_file))


async def stay() -> None:
    """Reports that the neighbour has begun, and keeps what its caller holds."""
    print(flush=True)
    await asyncio.sleep(LIFE_SECONDS)


async def repeat(callers: int, request: Callable[[int], Awaitable[object]]) -> None:
    async def caller(i: int) -> None:
        while True:
            try:
                await request(i)
                outcomes['ok'] += 1
            except (flotilla.Error, RedisError, CalledProcessError):
                outcomes['failed'] += 1
                await asyncio.sleep(0.01)

    await asyncio.gather(stay(), *map(caller, range(callers)))


async def redis_clients(tenant: Tenant, count: int) -> list[Redis]:
    """Some of them may have been refused."""
    clients = [tenant.redis() for _ in range(count)]
    for first in range(0, count, 50):
        await asyncio.gather(*(client.connect() for client in clients[first:first + 50]),
                             return_exceptions=True)
    return clients


async def repeat_command(tenant: Tenant, callers: int, *words: object) -> None:
    clients = await redis_clients(tenant, callers)
    await repeat(callers, lambda i: clients[i].call(*words))


# ---- The neighbours. Their docstrings label the rows. ----

async def nobody(tenant: Tenant) -> None:
    """no neighbour"""
    await stay()


async def procedures(tenant: Tenant) -> None:
    """64 callers of a slow procedure"""
    db = await tenant.connect()
    await repeat(64, lambda _: db.call('heavy', 'k'))


async def scripts(tenant: Tenant) -> None:
    """8 clients with a slow script"""
    await repeat_command(tenant, 8, *slow_script(30000, 'k'))


async def keys(tenant: Tenant) -> None:
    """8 clients with KEYS on 100,000 keys"""
    await repeat_command(tenant, 8, 'KEYS', '*x')


async def scans(tenant: Tenant) -> None:
    """24 dumps of 40 MB"""
    await repeat(24, lambda _: tenant.command('kv', 'dump'))


async def job(tenant: Tenant) -> None:
    """a job that rewrites all rows"""
    await (await tenant.connect()).call('job')
    await stay()


async def timers(tenant: Tenant) -> None:
    """5,000 slow timers are due"""
    await (await tenant.connect()).call('due')
    await stay()


async def watches(tenant: Tenant) -> None:
    """leaks up to 10,500 watches"""
    async def watch(db: flotilla.AsyncClient, key: str) -> None:
        while True:
            try:
                async for _ in await db.watch(key=key):
                    pass
            except flotilla.Error:
                outcomes['failed'] += 1
                await asyncio.sleep(0.2)

    clients = [await tenant.connect() for _ in range(21)]
    leaked = asyncio.gather(*(watch(db, f'w/{i}') for db in clients for i in range(500)))
    await asyncio.sleep(1)
    await asyncio.gather(stay(), leaked)


async def connections(tenant: Tenant) -> None:
    """leaks up to 1,300 Redis clients"""
    leaked = await redis_clients(tenant, 1300)
    outcomes.update('ok' if client.streams else 'failed' for client in leaked)
    await stay()


async def retries(tenant: Tenant) -> None:
    """2,000 callers retry after 1 s"""
    clients = [await tenant.connect(timeout=1) for _ in range(4)]
    await repeat(2000, lambda i: clients[i % 4].call('heavy', 'k'))


async def crowd(tenant: Tenant) -> None:
    """1,100 clients with a short script"""
    await repeat_command(tenant, 1100, *slow_script(1000, 'k'))


async def load(tenant: Tenant) -> None:
    """4 times kv load"""
    await repeat(4, lambda _: tenant.load_rows())


async def blobs(tenant: Tenant) -> None:
    """256 writers of 500 KB"""
    db, value = await tenant.connect(), os.urandom(500_000)
    await repeat(256, lambda i: db.put(f'blob/{i % 32}', value))


async def disk(tenant: Tenant) -> None:
    """fills the disk of one node"""
    db = await tenant.connect()
    with contextlib.suppress(flotilla.Error):
        for i in range(700):
            await db.put(f'fill/{i}', os.urandom(500_000))
            await asyncio.sleep(0.01)
    await stay()


NEIGHBOURS = {neighbour.__name__: neighbour for neighbour in (
    nobody, procedures, scripts, keys, scans, job, timers, watches, connections, retries, crowd,
    load, blobs, disk)}


def report_and_exit(*_: object) -> None:
    print(f'{outcomes["ok"]}/{outcomes["failed"]}' if outcomes else '-', flush=True)
    os._exit(0)


if __name__ == '__main__':
    signal.signal(signal.SIGTERM, report_and_exit)
    signal.alarm(LIFE_SECONDS)
    noisy = Tenant('noisy', Path(sys.argv[2]), Cluster(Path(sys.argv[3])))
    asyncio.run(NEIGHBOURS[sys.argv[1]](noisy))
