"""The workloads. Each has the namespace of its name in lower case."""

import asyncio
import zlib

import flotilla
from waiting import PATIENCE_SECONDS, eventually, require, retried
from workload import Workload, position


class Documents(Workload):
    """Random keys, with most of the data and of the regions."""

    mode, period, regions = "strong", 0.25, 1850
    COUNT, BYTES, WRITES, READS = 4500, 8000, 2, 5

    @staticmethod
    def key(number: int) -> bytes:
        return position(zlib.crc32(number.to_bytes(4, "big")) / 2**32)

    async def step(self) -> None:
        count = self.grown(self.COUNT)
        numbers = list(range(len(self.rows), count))
        numbers += self.random.choices(range(count), k=self.WRITES - len(numbers))
        await self.write({self.key(n): self.random.randbytes(self.BYTES) for n in numbers})
        await self.read([self.key(n) for n in self.random.choices(range(count), k=self.READS)])


class Orders(Workload):
    """Ascending keys. The oldest are deleted, so regions split at the end and merge behind."""

    mode = "strong"
    COUNT, BYTES, WRITES = 10000, 400, 10

    async def step(self) -> None:
        changes: dict[bytes, bytes | None] = {}
        kept = self.plan.scaled(self.COUNT)
        for number in range(self.steps * self.WRITES, (self.steps + 1) * self.WRITES):
            changes[b"%012d" % number] = self.random.randbytes(self.BYTES)
            if number >= kept:
                changes[b"%012d" % (number - kept)] = None
        await self.write(changes)


class Bank(Workload):
    """Concurrent transfers between regions. The model shows any that is lost or doubled."""

    period, regions = 1.0, 100
    ACCOUNTS, TELLERS = 500, 4

    async def step(self) -> None:
        await asyncio.gather(*(self.transfer(b"teller/%d" % i) for i in range(self.TELLERS)))

    async def transfer(self, teller: bytes) -> None:
        payer, payee = (position(account / self.ACCOUNTS)
                        for account in self.random.sample(range(self.ACCOUNTS), 2))
        await self.pay(teller, payer, payee, self.random.randint(1, 100))

    async def pay(self, teller: bytes, payer: bytes, payee: bytes, amount: int) -> None:
        receipt = b"%d" % self.steps

        async def pay(tx: flotilla.AsyncTransaction) -> None:
            last_receipt, balance = await tx.get_many([teller, payer])
            if last_receipt != receipt:
                tx.put(payer, b"%d" % (int(balance or 0) - amount))
                tx.add(payee, amount)
                tx.put(teller, receipt)

        await retried(lambda: self.db.transaction(pay))
        self.record({payer: b"%d" % (int(self.rows.get(payer, 0)) - amount),
                     payee: b"%d" % (int(self.rows.get(payee, 0)) + amount), teller: receipt})


class Queue(Workload):
    """Finds its oldest jobs by a scan from the start, across all jobs that it has deleted."""

    BACKLOG, JOBS, BYTES = 1000, 10, 100

    async def step(self) -> None:
        async def head() -> list[tuple[bytes, bytes]]:
            return [row async for row in self.db.scan(limit=self.JOBS)]

        await self.write({b"%012d" % (self.steps * self.JOBS + i): self.random.randbytes(self.BYTES)
                          for i in range(self.JOBS)})
        if len(self.rows) > self.plan.scaled(self.BACKLOG):
            jobs = await retried(head)
            require(jobs == list(self.rows.items())[:self.JOBS], f"queue: its head is {jobs}")
            await self.write({key: None for key, _ in jobs})


class Sessions(Workload):
    """Keys that expire unread within seconds, among others that outlast the run."""

    regions = 10
    LASTING, BRIEF, BRIEF_SECONDS, BYTES = 10000, 10, 2, 200

    def new(self, count: int) -> dict[bytes, bytes]:
        return {self.random.randbytes(12).hex().encode(): self.random.randbytes(self.BYTES)
                for _ in range(count)}

    async def step(self) -> None:
        lasting, brief = self.new(self.grown(self.LASTING) - len(self.rows)), self.new(self.BRIEF)

        def log_in(tx: flotilla.AsyncTransaction) -> None:
            for key, value in (lasting | brief).items():
                tx.put(key, value, ttl=self.BRIEF_SECONDS if key in brief else 30 * 86400)

        await retried(lambda: self.db.transaction(log_in))
        self.record(lasting | dict.fromkeys(brief))

    async def check(self, db: flotilla.AsyncClient) -> None:
        compare = super().check
        await eventually(lambda: compare(db))  # the last brief ones have yet to expire


class Visitors(Workload):
    """Clients that write once and leave. Each adds a deduplication record, which splits copy."""

    regions = 70
    PAGES, CLIENTS = 1000, 28

    async def step(self) -> None:
        pages = self.random.sample(range(self.PAGES), self.CLIENTS)
        await asyncio.gather(*(self.visit(position(page / self.PAGES)) for page in pages))

    async def visit(self, page: bytes) -> None:
        value = b"%08d" % self.steps
        async with await self.cluster.connect(self.name) as db:
            await retried(lambda: db.put(page, value))
        self.record({page: value})


class Tenants(Workload):
    """Namespaces that come and go. Each has a copy of the rows of this one while it exists."""

    period = 10
    ROWS, BYTES = 20, 1000

    async def step(self) -> None:
        name, previous = f"tenant-{self.steps}", f"tenant-{self.steps - 1}"

        async def replace_tenant() -> None:
            existing = await self.db.namespaces()
            if name not in existing:
                await self.db.create_namespace(name, "txn" if self.steps % 2 else "strong")
            async with (await self.db.namespace(name)).batch() as batch:
                for key, value in self.rows.items():
                    batch.put(key, value)
            if previous in existing:
                await self.db.drop_namespace(previous)

        await self.write({b"%d" % i: self.random.randbytes(self.BYTES) for i in range(self.ROWS)})
        await eventually(replace_tenant)

    async def check(self, db: flotilla.AsyncClient) -> None:
        names = [name for name in await db.namespaces() if name.startswith("tenant-")]
        require(names == [f"tenant-{self.steps - 1}"], f"tenants: the namespaces are {names}")
        await super().check(db)
        await super().check(await db.namespace(names[0]))


class Neighbour(Workload):
    """Watches a key while a greedy tenant, which leaks watches, is being refused."""

    period = 10
    POLLS_MAX, LEAKS = 64, 80

    async def step(self) -> None:
        async def create_tenant() -> None:
            if "greedy" not in await self.db.namespaces():
                await self.db.create_namespace("greedy", "txn")

        async def leak() -> None:
            async with await greedy.watch(key=b"unchanged") as watch:
                await watch.next()

        await eventually(create_tenant)
        async with await self.cluster.connect("greedy") as greedy:
            leaks = [asyncio.create_task(retried(leak)) for _ in range(self.LEAKS)]
            try:
                ended, _ = await asyncio.wait(
                    leaks, timeout=PATIENCE_SECONDS, return_when=asyncio.FIRST_COMPLETED)
                require({type(task.exception()) for task in ended} == {flotilla.ResourceExhausted},
                        f"neighbour: the leaked watches were not refused: {ended}")
                await retried(self.watch_a_write)
            finally:
                for task in leaks:
                    task.cancel()
                await asyncio.gather(*leaks, return_exceptions=True)

    async def watch_a_write(self) -> None:
        value = b"%08d" % self.steps
        async with await self.db.watch(key=b"setting") as watch:
            await self.write({b"setting": value})
            while event := await watch.next(PATIENCE_SECONDS):
                if event.value == value:
                    break
            require(event, "neighbour: its watch has missed a write")


class Hoarder(Workload):
    """Fills its quota, deletes its rows when it is refused, and begins again when it has room."""

    mode, period = "strong", 1
    quota = "bytes = '64KiB', ops_per_s = 50, weight = 0.5"
    ROWS, BYTES, ROWS_MAX = 4, 4000, 4 * PATIENCE_SECONDS
    refusals = 0  # in a row

    async def step(self) -> None:
        require(len(self.rows) < self.ROWS_MAX, "hoarder: its quota does not stop it")
        for i in range(self.ROWS):
            key, value = b"%08d/%d" % (self.steps, i), self.random.randbytes(self.BYTES)
            try:
                await self.write({key: value})
            except flotilla.ResourceExhausted as error:
                require("quotas/hoarder.lua" in str(error), f"hoarder: {error}")
                self.refusals += 1
                require(self.refusals < PATIENCE_SECONDS, "hoarder: it is empty, but stays full")
                # The refused key is deleted too, because an earlier attempt may have written it.
                return await self.write(dict.fromkeys([key, *self.rows]))
            self.refusals = 0


ALL: list[type[Workload]] = [
    Documents, Orders, Bank, Queue, Sessions, Visitors, Tenants, Neighbour, Hoarder]
