"""Measures one load of overload.sh: its peak, then a burst between two calm periods.

    overload.py LOAD CLUSTER_FOLDER DEADLINE_MS
"""
import asyncio
import os
import random
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from local_cluster import Cluster, Redis, RedisError, quantile, slow_script, verdict

load, cluster, deadline_ms = sys.argv[1], Cluster(Path(sys.argv[2])), int(sys.argv[3])

# All times are seconds since the start of a run.
DEADLINE = deadline_ms / 1000
BURST_SECONDS = float(os.environ.get('SECONDS_EACH', 10))
WARM = 1
BURST = WARM + 2
STEADY = BURST + 2 * DEADLINE
CALM = BURST + BURST_SECONDS
RECOVERED = CALM + 2
END = RECOVERED + 2

LOADGEN_OPTIONS = {
    'puts': '--op put --value 4096 --keys 10000',
    'transactions': '--op txn --fresh --no-fill --keys 10000000',
    'calls': '--op call --keys 10000',
}


class Request(NamedTuple):
    planned: float
    started: float
    ended: float
    code: str


class Loadgen:
    """The loads of the native protocol."""

    cpu_seconds = 0.0  # of the last run

    def closed_loop(self, callers: int, seconds: float) -> list[Request]:
        return self.run(f'--callers {callers} --seconds {seconds}')

    def open_loop(self, calm_rate: float, burst_rate: float) -> list[Request]:
        callers = int(4 * DEADLINE * burst_rate)  # so many that one is always free
        return self.run(f'--callers {callers} --seconds {END} --rate {calm_rate} '
                        f'--burst {burst_rate},{BURST},{CALM}')

    def run(self, options: str) -> list[Request]:
        options += (f' {LOADGEN_OPTIONS[load]} --endpoint {",".join(cluster.endpoints)} --trace'
                    f' --namespace 2 --connections 16 --warm 0 --timeout {deadline_ms}')
        with tempfile.TemporaryFile('w+') as trace:
            before = sum(os.times()[:4])
            subprocess.run([os.environ['LOADGEN'], *options.split()], stdout=trace, check=True)
            self.cpu_seconds = sum(os.times()[:4]) - before
            trace.seek(0)
            return [Request(int(planned) / 1e9, int(started) / 1e9, int(ended) / 1e9, code)
                    for planned, started, ended, code in map(str.split, trace)]


class Scripts:
    """The same for Redis scripts. A script never waits for a connection that is in use."""

    cpu_seconds = 0.0

    def closed_loop(self, callers: int, seconds: float) -> list[Request]:
        return asyncio.run(self.run([0.0] * callers, repeat_until=seconds))

    def open_loop(self, calm_rate: float, burst_rate: float) -> list[Request]:
        starts = [0.0]
        while (last := starts[-1]) < END:
            starts.append(last + 1 / (burst_rate if BURST <= last < CALM else calm_rate))
        return asyncio.run(self.run(starts, repeat_until=0))

    async def run(self, starts: list[float], repeat_until: float) -> list[Request]:
        idle: list[Redis] = []
        requests, callers = [], []
        began, cpu_before = time.monotonic(), time.process_time()

        def now() -> float:
            return time.monotonic() - began

        async def caller(planned: float) -> None:
            requests.append(Request(planned, now(), code=await self.send(idle), ended=now()))
            while now() < repeat_until:
                requests.append(Request(now(), now(), code=await self.send(idle), ended=now()))

        for planned in starts:
            if planned > now():
                await asyncio.sleep(planned - now())
            callers.append(asyncio.create_task(caller(planned)))
        await asyncio.gather(*callers)
        for connection in idle:
            connection.close()
        self.cpu_seconds = time.process_time() - cpu_before
        return requests

    @staticmethod
    async def send(idle: list[Redis]) -> str:
        connection = idle.pop() if idle else Redis(cluster.redis_ports[0])
        script = slow_script(10000, f'k{random.randrange(10000)}')
        try:
            await asyncio.wait_for(connection.call(*script), DEADLINE + 0.5)
        except RedisError as error:
            return error.code
        except asyncio.TimeoutError:
            return 'UNDETERMINED'
        idle.append(connection)
        return 'OK'


def successes_a_second(requests: list[Request], start: float, end: float) -> float:
    return sum(r.code == 'OK' and start <= r.ended < end for r in requests) / (end - start)


def find_peak(generator: Loadgen | Scripts) -> float:
    """The best of the short runs is partly luck, so a longer one with its callers counts."""
    def measure(callers: int, seconds: float) -> float:
        return successes_a_second(generator.closed_loop(callers, WARM + seconds), WARM,
                                  WARM + seconds)

    rates: dict[int, float] = {}
    for callers in 16, 64, 256, 1024:
        if rates and callers > max(rates.values()) * DEADLINE / 2:
            break  # so many would be an overload already
        rates[callers] = measure(callers, BURST_SECONDS / 5)
    return measure(max(rates, key=lambda callers: rates[callers]), CALM - STEADY)


class Latency:
    """Of the requests that were planned in a period, failed ones included."""

    def __init__(self, requests: list[Request], start: float, end: float) -> None:
        chosen = [r for r in requests if start <= r.planned < end]
        times_ms = [(r.ended - r.planned) * 1000 for r in chosen]
        self.p50, self.p99 = quantile(times_ms, 0.5), quantile(times_ms, 0.99)
        self.errors = sum(r.code != 'OK' for r in chosen)

    def __str__(self) -> str:
        return f'{self.p50:.1f}/{self.p99:.1f} ms, {self.errors} errors'


def row(name: str, value: object, goal: str = '', is_met: bool = False) -> None:
    print(f'  {name:18}{value!s:36}{goal and f"{goal}: {verdict(is_met)}"}'.rstrip())


def report(requests: list[Request], peak: float) -> None:
    offered = sum(BURST <= r.started < CALM for r in requests) / BURST_SECONDS
    kept = successes_a_second(requests, STEADY, CALM)
    codes = Counter(r.code for r in requests if BURST <= r.planned < CALM)
    undetermined = codes['UNDETERMINED'] / codes.total()
    before, after = Latency(requests, WARM, BURST), Latency(requests, RECOVERED, END)
    row('peak', f'{peak:.0f}/s')
    row('offered', f'{offered:.0f}/s, {offered / peak:.2f} times the peak', 'at least 2.9',
        offered >= 2.9 * peak)
    row('kept', f'{kept:.0f}/s, {kept / peak:.0%} of the peak', 'at least 80%', kept >= 0.8 * peak)
    row('refused', f'{(codes["SERVER_IS_BUSY"] + codes["TRYAGAIN"]) / codes.total():.1%}')
    row('undetermined', f'{undetermined:.2%}', 'under 1%', undetermined < 0.01)
    row('outcomes', ', '.join(f'{count} {code}' for code, count in codes.most_common()))
    row('p50/p99 before', before)
    row('p50/p99 after', after, 'normal', after.errors == 0 and after.p50 <= 2 * before.p50)


def main() -> None:
    if CALM <= STEADY:
        sys.exit('overload.py: SECONDS_EACH must be more than two deadlines')
    print(load, flush=True)
    generator: Loadgen | Scripts = Scripts() if load == 'scripts' else Loadgen()
    peak = float(os.environ.get('PEAK') or find_peak(generator))
    if peak <= 0:
        sys.exit('overload.py: no request succeeds, even without overload')
    elections_before = cluster.elections()
    report(generator.open_loop(min(peak // 10 + 1, 500), 3 * peak), peak)
    elections = cluster.elections() - elections_before
    row('elections', elections, 'none', elections == 0)
    row('generator', f'at most {generator.cpu_seconds / BURST_SECONDS:.2f} cores')


main()
