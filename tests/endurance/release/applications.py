"""The applications of the release run. Each has the namespace of its name in lower case."""

import asyncio
import contextlib
import hashlib
import json
import math
import os
import time
from array import array
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import partial
from pathlib import Path
from typing import TypeVar

import flotilla
import workloads
from release.hosts import Site
from release.timeline import Timeline
from stores import Cluster
from waiting import LONG_PATIENCE_SECONDS, PATIENCE_SECONDS, eventually, require, retried
from workload import Plan, Workload

T = TypeVar("T")
FOLDER = Path(__file__).parent


class WritesStopped(Exception):
    pass


async def through_switchover(request: Callable[[], Awaitable[T]]) -> T:
    """Repeats a request while writes are stopped, until the application has the new cluster."""
    async def attempt() -> T:
        try:
            return await request()
        except flotilla.Error as error:
            raise WritesStopped(error) if error.code == "FAILED_PRECONDITION" else error

    return await eventually(attempt, (WritesStopped,))


class Bulk(Workload):
    """Nearly all the data: random keys with incompressible values, read and replaced at random."""

    mode, period, regions = "strong", 0.1, 32
    BYTES, WRITES, READS, BATCH, LOADERS = 2000, 5, 10, 200, 4

    @staticmethod
    def key(number: int) -> bytes:
        return b"%s/%08d" % (hashlib.md5(b"%d" % number).hexdigest()[:8].encode(), number)

    def value(self, number: int) -> bytes:
        return hashlib.shake_128(b"%d %d" % (number, self.versions[number])).digest(self.BYTES)

    async def put(self, numbers: Iterable[int]) -> None:
        async with self.db.batch() as batch:
            for number in numbers:
                batch.put(self.key(number), self.value(number))

    async def load(self, size: float) -> None:
        numbers = range(math.ceil(size / self.BYTES))
        self.versions = array("I", [0]) * len(numbers)
        batches = (numbers[first:first + self.BATCH] for first in numbers[::self.BATCH])

        async def loader() -> None:
            for batch in batches:
                await eventually(partial(self.put, batch))

        await asyncio.gather(*(loader() for _ in range(self.LOADERS)))

    async def step(self) -> None:
        written, read = (self.random.sample(range(len(self.versions)), count)
                         for count in (self.WRITES, self.READS))
        for number in written:
            self.versions[number] += 1
        await retried(partial(self.put, written))
        values = await retried(lambda: self.db.get_many(list(map(self.key, read))))
        for number, value in zip(read, values):
            require(value == self.value(number), f"bulk: row {number} is {value!r:.60}")
        self.operations += len(written)

    async def check(self, db: flotilla.AsyncClient) -> None:
        count = 0
        async for key, value in db.scan():
            number = int(key.partition(b"/")[2])
            require((key, value) == (self.key(number), self.value(number)),
                    f"bulk: {key!r} is wrong")
            count += 1
        require(count == len(self.versions), f"bulk: {count} of {len(self.versions)} rows exist")


class Bank(workloads.Bank):
    """Each teller's receipt says how many of its transfers the balances must show."""

    period, regions = 0.1, 8

    def __init__(self, cluster: Cluster, plan: Plan) -> None:
        super().__init__(cluster, plan)
        self.timelines = defaultdict[bytes, Timeline[tuple[bytes, bytes, int]]](Timeline)

    async def pay(self, teller: bytes, payer: bytes, payee: bytes, amount: int) -> None:
        began = time.time()
        await through_switchover(partial(super().pay, teller, payer, payee, amount))
        self.timelines[teller].add((payer, payee, amount), began)

    async def check_at(self, db: flotilla.AsyncClient, moment: float) -> None:
        found = Counter({key: int(value) async for key, value in db.scan()})
        for teller, timeline in self.timelines.items():
            for payer, payee, amount in timeline.first(found.pop(teller, -1) + 1, moment):
                found[payer] += amount
                found[payee] -= amount
        wrong = {account: error for account, error in found.items() if error}
        require(not wrong, f"bank: balances are off by {wrong}")


class Members(Workload):
    """A table with a unique index in another region. Some members ask for a taken address."""

    period = 0.05
    COUNT, DUPLICATE_EVERY = 400, 50

    def __init__(self, cluster: Cluster, plan: Plan) -> None:
        super().__init__(cluster, plan)
        self.timeline = Timeline[tuple[int, str]]()
        self.emails: dict[int, str] = {}

    async def register(self, member: int, email: str) -> None:
        attempts = 0

        async def call() -> None:
            nonlocal attempts
            attempts += 1
            result = await self.db.call("register", len(self.timeline.changes), member, email)
            require(result == b"done" or attempts > 1, "members: a call has run twice")

        await through_switchover(lambda: retried(call))

    async def step(self) -> None:
        member, owner = self.random.sample(range(self.COUNT), 2)
        if self.steps % self.DUPLICATE_EVERY == 0 and owner in self.emails:
            try:
                await self.register(member, self.emails[owner])
            except flotilla.CallFailed as error:
                return require("must be unique" in str(error), f"members: {error}")
            require(False, "members: two have one address")
        email, began = f"{self.random.getrandbits(64):x}@example.com", time.time()
        await self.register(member, email)
        self.emails[member] = email
        self.timeline.add((member, email), began)
        self.operations += 1

    async def check_at(self, db: flotilla.AsyncClient, moment: float) -> None:
        emails = dict(self.timeline.first(int(await db.get("calls") or 0), moment))
        for name, rows in zip(["table", "index"], await db.call("list", text=True)):
            found = sorted((row["id"], row["email"]) for row in rows)
            require(found == sorted(emails.items()), f"members: the {name} has wrong rows")

    async def check(self, db: flotilla.AsyncClient) -> None:
        await self.check_at(db, math.inf)


class Redis(Workload):
    """Jobs of BullMQ, whose producer and worker find a node through the Sentinels."""

    mode, period = "redis", 0.25
    PROGRAM = FOLDER.parent.parent / "redis/programs/with_bullmq.cjs"
    producer: asyncio.subprocess.Process

    @contextlib.asynccontextmanager
    async def bullmq(self, site: Site, role: str) -> AsyncIterator[asyncio.subprocess.Process]:
        tls = {option.removesuffix("_file"): Path(file).read_text()
               for option, file in site.credentials("shop").items()}
        connection = {  # as in docs/guides/redis-failover.md
            "name": "mymaster", "failoverDetector": True,
            "sentinels": [{"host": host.ip, "port": 6379} for host in site.hosts],
            "connectTimeout": 1000, "sentinelCommandTimeout": 1000, "disconnectTimeout": 200,
            "tls": tls, "sentinelTLS": tls, "enableTLSForSentinelMode": True}
        with (site.folder / f"bullmq-{role}.log").open("a") as log:
            process = await asyncio.create_subprocess_exec(
                "node", self.PROGRAM, role, cwd=site.folder, stderr=log,
                stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
                env=os.environ | {"CONNECTION": json.dumps(connection)})
        try:
            yield process
        finally:
            if process.returncode is None:
                process.kill()
            await process.wait()

    async def step(self) -> None:
        line = b"%d\n" % self.steps
        assert self.producer.stdin and self.producer.stdout
        self.producer.stdin.write(line)
        answer = await asyncio.wait_for(self.producer.stdout.readline(), PATIENCE_SECONDS)
        require(answer == line, "redis: the producer has ended: see bullmq-produce.log")
        self.operations += 1

    @staticmethod
    async def finish(producer: asyncio.subprocess.Process, numbers: Iterable[int] = ()) -> None:
        """At the end of its input, a producer checks that each of its jobs has its one result."""
        assert producer.stdin
        producer.stdin.writelines(b"%d\n" % number for number in numbers)
        producer.stdin.close()
        await asyncio.wait_for(producer.communicate(), LONG_PATIENCE_SECONDS)
        require(producer.returncode == 0, "redis: jobs are wrong: see bullmq-produce.log")

    async def check_site(self, site: Site) -> None:
        """Adding a job again changes nothing. A lost one would come back, and find no worker."""
        async with self.bullmq(site, "produce") as producer:
            await self.finish(producer, range(self.steps))


class Greedy(Workload):
    """Many callers that write as fast as their quota lets them."""

    mode, RATE, CALLERS, BYTES = "strong", 100, 200, 500
    quota = f"ops_per_s = {RATE}, weight = 0.5"

    async def step(self) -> None:
        async def write(caller: int) -> None:
            with contextlib.suppress(
                    flotilla.ResourceExhausted, flotilla.Unavailable, flotilla.Undetermined):
                await self.db.options(timeout=1).put(b"%d" % caller, os.urandom(self.BYTES))
                self.operations += 1

        await asyncio.gather(*map(write, range(self.CALLERS)))

    async def check_rate(self) -> None:
        before, seconds = self.operations, 20
        await asyncio.sleep(seconds)
        rate = (self.operations - before) / seconds
        require(0.5 < rate / self.RATE < 1.5, f"greedy: it has written {rate} a second")
