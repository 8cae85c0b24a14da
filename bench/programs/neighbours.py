"""The light application of neighbours.sh. Measures it beside each neighbour of careless.py.

    neighbours.py FOLDER [NAME]...
"""
import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
import time
import uuid
from collections import Counter
from pathlib import Path

import careless
import flotilla
from careless import NEIGHBOURS, Tenant
from local_cluster import Cluster, Redis, RedisError, quantile, verdict

folder, names = Path(sys.argv[1]), sys.argv[2:] or list(NEIGHBOURS)

CALM_SECONDS, BESIDE_SECONDS, LATE_SECONDS = 2, float(os.environ.get('SECONDS_EACH', 5)), 3
RATIO_MAX = 3
# Requests a second, for each method of Light.
RATES: dict[str, float] = dict(get=20, put=20, scan=20, call=20, redis=20, watch=2, timer=2,
                               connect=2)
if os.environ.get('FEW'):
    RATES = {kind: max(rate / 10, 0.5) for kind, rate in RATES.items()}


class Sample:
    def __init__(self) -> None:
        self.times_ms: dict[str, list[float]] = {kind: [] for kind in RATES}
        self.errors: Counter[str] = Counter()

    def ms(self, kind: str, share: float) -> float:
        return quantile(self.times_ms[kind], share)


class Light:
    def __init__(self, tenant: Tenant, db: flotilla.AsyncClient) -> None:
        self.tenant, self.db = tenant, db
        # Of a fixed size, because handshakes would be a load of their own.
        self.pool: asyncio.Queue[Redis] = asyncio.Queue()

    @staticmethod
    async def open(cluster_folder: Path) -> 'Light':
        tenant = Tenant('light', folder, Cluster(cluster_folder))
        light = Light(tenant, await tenant.connect(timeout=LATE_SECONDS + 1))
        for connection in await careless.redis_clients(tenant, 16):
            light.pool.put_nowait(connection)
        for i in range(10):
            await light.db.put(f'row/{i}', 'value')
        await light.measure(1)  # loads the app
        return light

    async def get(self) -> None:
        await self.db.get('row/1')

    async def put(self) -> None:
        await self.db.put('row/2', 'value')

    async def scan(self) -> None:
        async for _ in self.db.scan('row/', limit=10):
            pass

    async def call(self) -> None:
        await self.db.call('count', 'counter')

    async def redis(self) -> None:
        connection = await self.pool.get()
        try:
            await connection.call('INCR', 'counter')
        finally:
            self.pool.put_nowait(connection)

    async def watch(self) -> None:
        key = f'watched/{uuid.uuid4()}'
        async with self.db.watch(key=key) as events:
            await self.db.put(key, 'value')
            await events.next()

    async def timer(self) -> None:
        key, pause = f'timer/{uuid.uuid4()}', 0.003
        await self.db.call('soon', key)
        while not await self.db.get(key):
            await asyncio.sleep(pause := min(pause * 2, 0.2))

    async def connect(self) -> None:
        with contextlib.closing(self.tenant.redis()) as connection:
            await connection.connect()

    async def measure(self, seconds: float) -> Sample:
        sample, start = Sample(), time.monotonic() + 0.05

        async def request(kind: str, planned: float) -> None:
            await asyncio.sleep(planned - time.monotonic())
            try:
                await asyncio.wait_for(getattr(self, kind)(), LATE_SECONDS)
            except (flotilla.Error, RedisError) as error:
                sample.errors[f'{kind} {error.code}'] += 1
            except asyncio.TimeoutError:
                sample.errors[f'{kind} late'] += 1
            sample.times_ms[kind].append((time.monotonic() - planned) * 1000)

        await asyncio.gather(*(request(kind, start + (i + place / len(RATES)) / rate)
                               for place, (kind, rate) in enumerate(RATES.items())
                               for i in range(int(rate * seconds))))
        return sample


async def fill(noisy: Tenant) -> None:
    """Writes the data that the chosen neighbours need."""
    with noisy.rows_file.open('w') as rows:
        for i in range(40000):
            print(json.dumps(dict(key=f'row/{i:06}', value=os.urandom(500).hex())), file=rows)
    if 'scans' in names or 'job' in names:
        await noisy.load_rows()
    if 'keys' in names:
        with contextlib.closing(noisy.redis()) as connection:
            for i in range(100):
                await connection.call('MSET', *(w for k in range(1000) for w in (f'key{i}-{k}', 1)))


async def drain(name: str, noisy: Tenant) -> None:
    """Ends the work that a neighbour has left, or waits behind it."""
    admin = noisy.cluster.admin
    if name in ('job', 'timers'):
        admin('app', 'pause', '-n', 'noisy')
        await asyncio.sleep(1)
        for which in ['--job', 'all'], ['again'], ['--prefix', 't/']:
            admin('app', 'timers', '-n', 'noisy', '--cancel', *which, may_fail=True)
        admin('app', 'resume', '-n', 'noisy')
    admin('call', '-n', 'noisy', 'count', 'k', may_fail=True)
    with contextlib.closing(noisy.redis()) as connection, contextlib.suppress(RedisError):
        await connection.call('INCR', 'k')


def gather_leaders(cluster: Cluster) -> int:
    """Asks store 1 to lead all regions, and returns their number. One may just be merged away."""
    regions = json.loads(cluster.admin('region', 'list', '-o', 'json'))
    for region in regions:
        if str(region.get('leader')) != '1':
            cluster.admin('region', 'transfer-leader', str(region['id']), '1', may_fail=True)
    return len(regions)


def columns(*cells: object) -> str:
    return ''.join(f' {cell!s:>9}' for cell in cells)


async def measure_beside(name: str, light: Light, control: Light) -> str:
    """Prints the neighbour's row of the first table, and returns that of the second."""
    cluster = light.tenant.cluster
    regions = gather_leaders(cluster)
    calm, calm_control = await asyncio.gather(light.measure(CALM_SECONDS),
                                              control.measure(CALM_SECONDS))
    elections = cluster.elections()
    with subprocess.Popen([sys.executable, careless.__file__, name, folder, cluster.folder],
                          stdout=subprocess.PIPE, text=True, preexec_fn=os.setpgrp) as neighbour:
        assert neighbour.stdout
        try:
            if not neighbour.stdout.readline():
                sys.exit(f'neighbours.py: the neighbour "{name}" did not begin')
            beside, on_control = await asyncio.gather(light.measure(BESIDE_SECONDS),
                                                      control.measure(BESIDE_SECONDS))
            os.kill(neighbour.pid, signal.SIGTERM)
            if not (outcomes := neighbour.stdout.readline().strip()):
                sys.exit(f'neighbours.py: the neighbour "{name}" has ended too early')
        finally:
            os.killpg(neighbour.pid, signal.SIGKILL)

    put, control_put = beside.ms('put', 0.5), on_control.ms('put', 0.5)
    goal = '-' if name == 'disk' else verdict(not beside.errors and put <= RATIO_MAX * control_put)
    errors = [f'{count} {error}{where}'
              for where, sample in (('', beside), (' (calm)', calm), (' (control)', on_control))
              for error, count in sample.errors.items()]
    print(f'{name:12}{NEIGHBOURS[name].__doc__:36}'
          + columns(outcomes, f'{put:.1f}', f'{control_put:.1f}', f'{put / control_put:.1f}', goal),
          '', ', '.join(errors) or 0, flush=True)
    return f'{name:12}' + columns(
        *(f'{calm.ms(kind, 0.99):.0f}/{beside.ms(kind, 0.99):.0f}' for kind in RATES),
        f'{calm_control.ms("put", 0.99):.0f}/{on_control.ms("put", 0.99):.0f}', regions,
        cluster.elections() - elections)


async def main() -> None:
    for name in set(names) - set(NEIGHBOURS):
        sys.exit(f'neighbours.py: unknown neighbour "{name}" ({", ".join(NEIGHBOURS)})')
    noisy, small = Tenant('noisy', folder, Cluster(folder / 'cluster')), folder / 'tmpfs/small'
    await fill(noisy)
    light, control = await asyncio.gather(Light.open(folder / 'cluster'),
                                          Light.open(folder / 'control'))
    print(f"The light client's median put in ms, and its errors in "
          f'{sum(RATES.values()) * BESIDE_SECONDS:.0f} requests. '
          f'The goal: a ratio of at most {RATIO_MAX}, and no error.')
    print(f'{"neighbour":48}{columns("ok/failed", "put", "control", "ratio", "goal")}  errors')
    rows = []
    for name in names:
        if name != 'disk':
            rows.append(await measure_beside(name, light, control))
            await drain(name, noisy)
        elif small.exists():
            rows.append(await measure_beside(name, await Light.open(small), control))
        else:
            print(f'{name:12}skipped: no tmpfs may be mounted')
    print('\nIts p99 in ms, calm/beside the neighbour. "control" is that of its puts there.')
    print(f'{"neighbour":12}{columns(*RATES, "control", "regions", "elections")}', *rows, sep='\n')


signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the neighbour ends too
asyncio.run(main())
