"""The course of an endurance run: README.md."""

import argparse
import asyncio
import contextlib
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path

import workloads
from continuous_backup import ContinuousBackup
from figures import Figures
from stores import Cluster
from waiting import retried
from workload import FULL_MINUTES, GROWING_TENTHS, Plan

LEVELS, REGIONS, FLUSHES, CLIENTS = 4, 2000, 10000, 100000  # what a full run must reach
TENTHS_MAX = 20  # a busy machine combines flushes, and may need more than ten to reach them

# Caches and buffers are so small that they fill in the first half. The buffer of watches must also
# turn over many times: until its namespaces have their final shares, the sizes of its records
# shift, and fragment the heap. The block cache gets what the other pools leave, 15 MiB.
OPTIONS = """
    memory_bytes = '128MiB', backup = { buffer_bytes = '16MiB' },
    watch = { buffer_bytes = '1MiB', polls_max = %d }, limits = { inflight_bytes_max = '40MiB' },
    storage = { memtable_bytes = '64KiB', segment_bytes = '2MiB', ballast_bytes = 0 },
    policy = {
        lua_dir = '%s', memory_bytes = '48MiB', session_memory_bytes = '16MiB',
        params = { split = { max_bytes = 2 ^ 19 }, merge = { cooldown_ms = 20000 } },
    },"""
FIXED_REGIONS = "return { scope = { namespace = '%s' }, split = false, merge = false }"
SAMPLE_SECONDS = 9.3  # no multiple of a workload's period
RESTARTS_SECONDS = 30  # a shorter tenth has no room for a rolling restart


class Run:
    def __init__(self, plan: Plan, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.plan, self.folder, self.cleanup = plan, folder, cleanup
        self.cluster = Cluster(folder / "cluster", 3, cleanup)
        self.backup = ContinuousBackup(self.cluster, folder)
        self.workloads = [kind(self.cluster, plan) for kind in workloads.ALL]

    async def start(self) -> None:
        rules, quotas = self.folder / "policy/rules", self.folder / "policy/quotas"
        rules.mkdir(parents=True)
        quotas.mkdir()
        for workload in self.workloads:
            if workload.regions:
                (rules / f"{workload.name}.lua").write_text(FIXED_REGIONS % workload.name)
            if workload.quota:
                (quotas / f"{workload.name}.lua").write_text(workload.quota_file())
        await self.cluster.start(OPTIONS % (workloads.Neighbour.POLLS_MAX, rules.parent))
        for workload in self.workloads:
            db = await self.cluster.connect()
            workload.db = await db.create_namespace(workload.name, workload.mode)
        await self.backup.start(self.cleanup)

    async def disturb(self, tenth: int) -> None:
        """Restarts all stores in the second tenth, and all but the first store in each later one.

        So the tenths of the second half are alike, and the first store shows what a process leaks.
        A short run restarts each store once, in a tenth of its own, so that it happens under load.
        """
        if tenth < 2:
            return
        restarts = list(zip(self.cluster.stores, [signal.SIGTERM, signal.SIGTERM, signal.SIGKILL]))
        if self.plan.tenth_seconds < RESTARTS_SECONDS:
            restarts = restarts[tenth - 2:tenth - 1]
        elif tenth > 2:
            restarts = restarts[1:]
        for store, how in restarts:
            await asyncio.sleep(self.plan.tenth_seconds / 10)
            await store.restart(how)
            await self.cluster.until_healthy()

    async def run_tenth(self, tenth: int, figures: Figures) -> None:
        await figures.begin_tenth()
        work = asyncio.gather(self.disturb(tenth),
                              *(workload.split(tenth) for workload in self.workloads),
                              *(workload.run_tenth() for workload in self.workloads))
        while not work.done():
            await asyncio.wait([work], timeout=SAMPLE_SECONDS)
            await figures.sample()
        await work
        await self.cluster.until_compacted()  # on a busy machine, a backlog would look like growth
        await figures.end_tenth()

    async def check_data(self, cluster: Cluster) -> None:
        for workload in self.workloads:
            async with await cluster.connect(workload.name) as db:
                await retried(partial(workload.check, db))

    async def check_restore(self) -> None:
        target = Cluster(self.folder / "restored", 1, self.cleanup)
        await asyncio.gather(target.start("storage = { ballast_bytes = 0 }"),
                             self.backup.catch_up())
        await self.backup.restore(target)
        await self.check_data(target)

    def judge(self, figures: Figures) -> list[str]:
        """Prints what the run has reached, and returns its faults."""
        figures.print_trends()
        clients = sum(each.operations for each in self.workloads
                      if isinstance(each, workloads.Visitors))
        faults = []
        for name, reached, goal in [
            ("levels", figures.highest("levels"), self.plan.scaled(LEVELS)),
            ("regions", figures.highest("regions"), self.plan.scaled(REGIONS)),
            ("flushes", figures.highest("flushes"), self.plan.scaled(FLUSHES)),
            ("past clients", clients, self.plan.scaled(CLIENTS)),
        ]:
            print(f"{name}: {reached:.0f}, of at least {goal}")
            if reached < goal:
                faults.append(f"too few {name}")
        if self.plan.is_full:
            return faults + [f'"{name}" keeps rising' for name in figures.rising()]
        print(f"trends count only from {FULL_MINUTES} minutes on: caches are still filling")
        return faults

    async def run(self) -> None:
        await self.start()
        figures = Figures(self.cluster, self.workloads, self.backup.process)
        for tenth in range(1, TENTHS_MAX + 1):
            await self.run_tenth(tenth, figures)
            if tenth == GROWING_TENTHS:
                await self.check_data(self.cluster)
            if tenth >= 10 and figures.highest("flushes") >= self.plan.scaled(FLUSHES):
                break
        faults = self.judge(figures)
        await self.check_data(self.cluster)
        print("the cluster has the right rows")
        await self.check_restore()
        print("the restore from the continuous backup has the right rows")
        if await self.backup.gaps():
            faults.append(f"the continuous backup has a gap. {self.backup.process.quote_log()}")
        if faults:
            sys.exit("FAILED: " + "; ".join(faults))


def run_in_folder(plan: Plan,
                  run: Callable[[Path, contextlib.ExitStack], Coroutine[None, None, None]]) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    folder = Path(tempfile.mkdtemp(prefix="flotilla-endurance-"))
    print(f"{plan.minutes:g} minutes; data and logs are in {folder}, and stay after a failure")
    with contextlib.ExitStack() as cleanup:
        asyncio.run(run(folder, cleanup))
    shutil.rmtree(folder)
    print("passed")


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/endurance/run.sh")
    parser.add_argument("minutes", type=float, nargs="?", default=FULL_MINUTES)
    plan = Plan(parser.parse_args().minutes)
    if not plan.minutes >= 0.1:
        parser.error("a run needs at least 0.1 minutes")
    run_in_folder(plan, lambda folder, cleanup: Run(plan, folder, cleanup).run())


if __name__ == "__main__":
    main()
