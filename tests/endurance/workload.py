"""What all workloads have in common: a pace, a namespace, and a model of its rows."""

import asyncio
import math
import random
import time
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial

import flotilla
from stores import Cluster
from waiting import eventually, require, retried

FULL_MINUTES = 30
GROWING_TENTHS = 4  # data and regions grow in these; the fifth lets the stores settle
SPLITS_AT_ONCE = 12


@dataclass(frozen=True)
class Plan:
    """A shorter run has the same rates, and so it reaches less."""

    minutes: float

    @property
    def is_full(self) -> bool:
        return self.minutes >= FULL_MINUTES

    @property
    def tenth_seconds(self) -> float:
        return self.minutes * 6

    def scaled(self, full: int) -> int:
        return math.ceil(full * min(1, self.minutes / FULL_MINUTES))


def position(share: float) -> bytes:
    """Returns the key at this share, from 0 to 1, of the range that `regions` divides."""
    return b"%08x" % int(share * 2**32)


class Workload:
    """A subclass defines step(), and keeps `rows` equal to what its namespace must have."""

    mode = "txn:60"  # deletes are remembered for a minute, so that the space levels off
    period = 0.5  # seconds from one step to the next, at most
    regions = 0  # into which the range of position() is split; 0: the policies decide
    quota = ""  # the limits of its namespace, as fields of a Lua table
    db: flotilla.AsyncClient

    def __init__(self, cluster: Cluster, plan: Plan) -> None:
        self.cluster, self.plan = cluster, plan
        self.name = type(self).__name__.lower()
        self.random = random.Random(self.name)
        self.rows: dict[bytes, bytes] = {}
        self.steps = self.operations = 0
        self.steps_per_tenth = math.ceil(plan.tenth_seconds / self.period)

    async def step(self) -> None:
        """Does the same amount of work each time, and counts it in `operations`."""
        raise NotImplementedError

    def quota_file(self) -> str:
        return f"return {{ namespace = '{self.name}', {self.quota} }}"

    def grown(self, full: int) -> int:
        """Returns how many of `full` items should exist after this step."""
        share = (self.steps + 1) / (GROWING_TENTHS * self.steps_per_tenth)
        return math.ceil(self.plan.scaled(full) * min(1, share))

    async def write(self, changes: Mapping[bytes, bytes | None]) -> None:
        """Writes a batch; None deletes a key."""
        async def send() -> None:
            async with self.db.batch() as batch:
                for key, value in changes.items():
                    if value is None:
                        batch.delete(key)
                    else:
                        batch.put(key, value)

        await retried(send)
        self.record(changes)

    def record(self, changes: Mapping[bytes, bytes | None]) -> None:
        """Adds acknowledged writes to the model."""
        self.operations += len(changes)
        for key, value in changes.items():
            if value is None:
                self.rows.pop(key, None)
            else:
                self.rows[key] = value

    async def read(self, keys: list[bytes]) -> None:
        self.operations += len(keys)
        for key, value in zip(keys, await retried(lambda: self.db.get_many(keys))):
            require(value == self.rows.get(key), f"{self.name}: {key!r} is {value!r:.60}")

    async def check(self, db: flotilla.AsyncClient) -> None:
        """Compares the namespace of `db`, which may be a restored one, with the model."""
        found = {key: value async for key, value in db.scan()}
        wrong = sorted({key for key, _ in found.items() ^ self.rows.items()})
        require(not wrong, f"{self.name}: {len(wrong)} rows are wrong, such as {wrong[:5]}; "
                           f"{len(found)} exist, and {len(self.rows)} should")

    async def run_tenth(self) -> None:
        """A busy machine takes longer for the same steps. Lost time is made up at double speed."""
        due, period = time.monotonic(), self.plan.tenth_seconds / self.steps_per_tenth
        for _ in range(self.steps_per_tenth):
            earliest, due = time.monotonic() + period / 2, due + period
            await self.step()
            self.steps += 1
            await asyncio.sleep(max(due, earliest) - time.monotonic())

    async def split(self, tenth: int) -> None:
        """Makes this tenth's share of the regions, the largest ones first."""
        count = self.plan.scaled(self.regions)
        order = sorted(range(1, count), key=lambda i: i & -i, reverse=True)
        share = math.ceil(count / GROWING_TENTHS)
        keys = [position(i / count).decode() for i in order[(tenth - 1) * share:tenth * share]]
        for first in range(0, len(keys), SPLITS_AT_ONCE):
            await asyncio.gather(*(
                eventually(partial(self.db.admin, "region.split", namespace=self.name, key=key))
                for key in keys[first:first + SPLITS_AT_ONCE]))
