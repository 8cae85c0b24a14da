"""Measures each tenth of a run, prints the table, and judges it."""

import asyncio
import time
from collections import Counter
from collections.abc import Iterable
from statistics import median

from stores import Cluster, Process
from trend import growth, keeps_rising
from workload import Workload

# By how much each figure may grow in the second half. A cost in proportion to age grows by 0.5.
TOLERANCES = {
    "CPU us/op": 0.2,  # depends on what else the machine does
    "read B/op": 0.1,
    "wrote B/op": 0.1,
    "old MiB": 0.05,
    "young MiB": 0.1,
    "backup MiB": 0.1,
    "old fds": 0.1,
    "files": 0.1,
    "disk/live": 0.1,
    "regions": 0.02,
}
COLUMNS = ["tenth", "seconds", "cores", "live MB", "levels", "flushes", *TOLERANCES]


def print_row(cells: Iterable[str]) -> None:
    print("  ".join(cell.rjust(len(name)) for name, cell in zip(COLUMNS, cells)))


class Figures:
    def __init__(self, cluster: Cluster, workloads: list[Workload], backup: Process) -> None:
        self.stores, self.workloads, self.backup = cluster.stores, workloads, backup
        self.tenths: list[dict[str, float]] = []
        self.samples: list[dict[str, float]] = []
        self.before, self.began = Counter[str](), 0.0
        print_row(COLUMNS)

    async def totals(self) -> Counter[str]:
        own = Counter(operations=sum(workload.operations for workload in self.workloads),
                      clients_us=int(time.process_time() * 1e6) + self.backup.cpu_us())
        return sum([await store.usage() for store in self.stores], own)

    async def begin_tenth(self) -> None:
        self.samples, self.before, self.began = [], await self.totals(), time.monotonic()

    async def sample(self) -> None:
        old, young = self.stores[:2]
        live = sum(len(key) + len(value)
                   for workload in self.workloads for key, value in workload.rows.items())
        sizes = [size for store in self.stores
                 for size in await asyncio.to_thread(store.file_sizes)]
        async with old.restarting, young.restarting:
            self.samples.append({
                "live MB": live / 1e6,
                "levels": await old.metric("engine_levels") - 1,  # below level 0
                "old MiB": old.process.memory_mib(),
                "young MiB": young.process.memory_mib(),
                "backup MiB": self.backup.memory_mib(),
                "old fds": old.process.descriptors(),
                "files": len(sizes) / len(self.stores),
                "disk/live": sum(sizes) / len(self.stores) / max(live, 1),
                "regions": await old.metric("regions"),
            })

    async def end_tenth(self) -> None:
        used, seconds = await self.totals() - self.before, time.monotonic() - self.began
        row = {name: median(sample[name] for sample in self.samples) for name in self.samples[0]}
        self.tenths.append(row)
        row |= {
            "tenth": len(self.tenths),
            "seconds": seconds,
            "cores": (used["cpu_us"] + used["clients_us"]) / 1e6 / seconds,
            "levels": max(sample["levels"] for sample in self.samples),
            "flushes": self.before["flushes"] + used["flushes"],
            "CPU us/op": used["cpu_us"] / used["operations"],
            "read B/op": used["read"] / used["operations"],
            "wrote B/op": used["written"] / used["operations"],
        }
        print_row(format(row[name], ".3g" if row[name] < 100 else ".0f") for name in COLUMNS)

    def highest(self, name: str) -> float:
        return max(row[name] for row in self.tenths)

    def second_half(self, name: str) -> list[float]:
        return [row[name] for row in self.tenths[5:]]

    def print_trends(self) -> None:
        print_row(["trend"] + [f"{growth(self.second_half(name)):+.0%}" if name in TOLERANCES
                               else "" for name in COLUMNS[1:]])

    def rising(self) -> list[str]:
        return [name for name, tolerance in TOLERANCES.items()
                if keeps_rising(self.second_half(name), tolerance)]
