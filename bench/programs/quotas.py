"""The callers of quotas.sh.

    quotas.py CLUSTER_FOLDER PART...
"""
import asyncio
import contextlib
import json
import os
import sys
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import flotilla
from local_cluster import Cluster, Http, HttpError, Redis, RedisError, slow_script, verdict

cluster, parts = Cluster(Path(sys.argv[1])), sys.argv[2:]

SECONDS, RATE = float(os.environ.get('SECONDS_EACH', 10)), float(os.environ['RATE'])
CALLERS, WARM_SECONDS, PAUSE_SECONDS = 24, 3, 0.05
RATE_TOLERANCE, RATIO, RATIO_TOLERANCE = 0.15, 4, 0.25
PROTOCOLS = 'native', 'redis', 'http'
DATABASES = 'rate-redis', 'one-redis', 'four-redis'
REFUSALS = 'SERVER_IS_BUSY', 'TRYAGAIN'

Request = Callable[[str], Awaitable[object]]  # takes a key


class Load:
    """Callers that each wait for an answer. They write, or call a slow procedure or script."""

    def __init__(self, protocol: str, namespace: str, is_slow: bool, prefixes: str) -> None:
        self.protocol, self.namespace, self.is_slow = protocol, namespace, is_slow
        self.prefixes = prefixes  # each letter is a region
        self.outcomes: Counter[str] = Counter()

    def request_of(self, caller: int, db: flotilla.AsyncClient,
                   cleanup: contextlib.AsyncExitStack) -> Request:
        node = caller % len(cluster.endpoints)
        if self.protocol == 'redis':
            redis = Redis(cluster.redis_ports[node], DATABASES.index(self.namespace))
            cleanup.callback(redis.close)
            return lambda key: redis.call(*slow_script(2000, key) if self.is_slow
                                          else ('SET', key, 1))
        if self.protocol == 'http':
            http = Http(cluster.http_ports[node], self.namespace)
            cleanup.callback(http.close)
            return lambda key: (http.call('POST', 'call/heavy', f'["{key}"]') if self.is_slow
                                else http.call('PUT', f'keys/{key}', '1'))
        return lambda key: db.call('heavy', key) if self.is_slow else db.put(key, '1')

    async def repeat(self, caller: int, request: Request) -> None:
        while True:
            try:
                await request(f'{self.prefixes[caller // 3 % len(self.prefixes)]}{caller}')
                self.outcomes['ok'] += 1
            except (flotilla.Error, RedisError, HttpError) as error:
                self.outcomes[str(error.code)] += 1
                await asyncio.sleep(PAUSE_SECONDS)

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as cleanup:
            db = await cleanup.enter_async_context(flotilla.connect_async(
                ','.join(cluster.endpoints),
                namespace='default' if self.protocol == 'redis' else self.namespace))
            callers = asyncio.gather(*(self.repeat(i, self.request_of(i, db, cleanup))
                                       for i in range(CALLERS)))
            yield
            if callers.done():
                callers.result()  # raises the error that has ended a caller
            callers.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await callers

    def errors(self) -> list[str]:
        return [f'{count} {code} in {self.namespace}' for code, count in self.outcomes.items()
                if code not in ('ok', *REFUSALS)]


async def served_per_s(loads: list[Load], seconds: float) -> list[float]:
    clock = asyncio.get_running_loop().time
    before, start = [load.outcomes['ok'] for load in loads], clock()
    await asyncio.sleep(seconds)
    return [(load.outcomes['ok'] - ok) / (clock() - start) for load, ok in zip(loads, before)]


def print_row(title: str, *cells: object) -> None:
    print(f'{title:28}' + ''.join(f' {cell!s:>9}' for cell in cells), flush=True)


async def rates() -> list[str]:
    print(f'Served writes a second, with a quota of {RATE:.0f}. '
          f'The goal: within {RATE_TOLERANCE:.0%}.')
    print_row('the load', *PROTOCOLS, 'goal')
    loads = [Load(protocol, f'rate-{protocol}', False, 'a') for protocol in PROTOCOLS]
    async with contextlib.AsyncExitStack() as stack:
        for load in loads:
            await stack.enter_async_context(load.running())
        await asyncio.sleep(WARM_SECONDS)
        for title, prefixes in [('stays on store 1', 'a'), ('moves to store 2', 'b'),
                                ('spreads over all stores', 'abc'), ('moves to store 3', 'c')]:
            for load in loads:
                load.prefixes = prefixes
            served = await served_per_s(loads, SECONDS)
            print_row(title, *(round(x) for x in served),
                      verdict(all(abs(x / RATE - 1) <= RATE_TOLERANCE for x in served)))
    return [error for load in loads for error in load.errors()]


async def plain_per_s(operation: str, namespace: str) -> float:
    """Uses loadgen, because Python cannot saturate a store with gets or puts."""
    ids = {row['name']: row['id']
           for row in json.loads(cluster.admin('namespace', 'list', '-o', 'json'))}
    loadgen = await asyncio.create_subprocess_exec(
        os.environ['LOADGEN'], '--endpoint', cluster.endpoints[0], '--op', operation, '--brief',
        '--namespace', str(ids[namespace]), '--callers', os.environ.get('CALLERS', '256'),
        '--connections', '16', '--keys', '1000',
        '--warm', str(WARM_SECONDS), '--seconds', str(SECONDS),
        stdout=asyncio.subprocess.PIPE)
    output, _ = await loadgen.communicate()
    if loadgen.returncode != 0:
        sys.exit(f'loadgen has failed in {namespace}')
    return float(output.split()[0])


def print_ratio(title: str, one: float, four: float) -> None:
    ratio = four / one if one else float('inf')
    print_row(title, round(one), round(four), f'{ratio:.2f}',
              verdict(abs(ratio / RATIO - 1) <= RATIO_TOLERANCE))


async def weights() -> list[str]:
    print('Operations a second on one saturated store. '
          f'The goal: a ratio within {RATIO_TOLERANCE:.0%} of {RATIO}.')
    print_row('the load', 'weight 1', 'weight 4', 'ratio', 'goal')
    errors = []
    for protocol in PROTOCOLS:
        kind = 'redis' if protocol == 'redis' else 'app'
        loads = [Load(protocol, f'{weight}-{kind}', True, 'abc') for weight in ('one', 'four')]
        async with loads[0].running(), loads[1].running():
            await asyncio.sleep(WARM_SECONDS)
            print_ratio(f'slow calls, {protocol}', *await served_per_s(loads, SECONDS))
        errors += loads[0].errors() + loads[1].errors()
    for operation in 'get', 'put':
        print_ratio(f'{operation}s, native', *await asyncio.gather(
            plain_per_s(operation, 'one-keys'), plain_per_s(operation, 'four-keys')))
    return errors


async def main() -> None:
    for part in parts:
        errors = await dict(rates=rates, weights=weights)[part]()
        print('errors besides refusals:', ', '.join(errors) or 0, end='\n\n')


asyncio.run(main())
