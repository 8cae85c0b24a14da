"""The course of a release run: ../README.md."""

import argparse
import asyncio
import contextlib
import itertools
import json
import math
import signal
import sys
import time
import traceback
from collections import Counter
from collections.abc import Awaitable, Callable
from datetime import datetime, timezone
from functools import partial
from pathlib import Path

from continuous_backup import ContinuousBackup, until_current
from endurance import run_in_folder
from release import applications, faults
from release.hosts import LAST_RELEASE, MEMORY_MIB, Site, create_network
from release.prometheus import Prometheus
from stores import Cluster, Process
from waiting import LONG_PATIENCE_SECONDS, PROGRAM, Failure, eventually, require, retried
from workload import GROWING_TENTHS, Plan, Workload
from workloads import Hoarder

FULL_MINUTES, FULL_BYTES = 120, 5e9
MEMORY_MARGIN_MIB = 100  # docs/reference/memory.md
MOMENTS = 10
FAULTS_END, LOAD_ENDS = 0.8, 0.96  # as shares of the run
MIXED_SHARE = 0.004  # for each step of an upgrade
TENANTS_ALERTS = {
    "NamespaceFull@*", "NamespaceFills@*", "NamespaceNearRate@*", "NamespaceTombstones@*",
    "RequestsRefused@*"}
TOLD_TO_STOP = 130  # the exit code of `backup follow` and `restore --follow`


class Run:
    def __init__(self, plan: Plan, chosen: list[str], folder: Path,
                 cleanup: contextlib.ExitStack) -> None:
        self.plan, self.chosen, self.folder, self.cleanup = plan, chosen, folder, cleanup
        self.primary, self.standby = (Site(folder / name, cleanup)
                                      for name in ("primary", "standby"))
        self.backup = ContinuousBackup(self.primary, folder)
        self.prometheus = Prometheus(folder, cleanup)
        full = Plan(FULL_MINUTES)  # a short run has as many regions
        self.bulk = applications.Bulk(self.primary, full)
        self.bank = applications.Bank(self.primary, full)
        self.members = applications.Members(self.primary, full)
        self.jobs = applications.Redis(self.primary, full)
        self.greedy = applications.Greedy(self.primary, full)
        self.hoarder = Hoarder(self.primary, full)
        self.running: dict[Workload, asyncio.Task[None]] = {}
        self.failures: list[str] = []
        self.began = time.time()
        self.longest_step = self.peak_mib = 0.0  # of the present part
        self.finalized, self.gaps_before = math.inf, 0

    # Parts and applications. After a failure the run goes on, so that it can find others.

    def fail(self, name: str) -> None:
        self.failures.append(name)
        print(f"{time.strftime('%T')} {name} FAILED: {traceback.format_exc(-3)}")

    async def part(self, work: Callable[[], Awaitable[None]]) -> None:
        """Runs a part, waits until the cluster has recovered from it, and prints its row."""
        began, self.longest_step, self.peak_mib = time.time(), 0, 0
        self.prometheus.seen.clear()
        try:
            await work()
            await self.primary.until_healthy(LONG_PATIENCE_SECONDS)
            await self.prometheus.until_silent("firing")
            require(self.peak_mib <= MEMORY_MIB + MEMORY_MARGIN_MIB or began < self.finalized,
                    f"a store has used {self.peak_mib:.0f} MiB")
        except Exception:
            self.fail(work.__name__)
        print(f"{time.strftime('%T')}  {work.__name__.replace('_', ' '):19} "
              f"{time.time() - began:7.0f} {self.longest_step:13.1f} {self.peak_mib:9.0f}  "
              + " ".join(sorted(self.prometheus.seen)))

    async def observe_alerts(self) -> None:
        while True:
            self.prometheus.seen |= await self.prometheus.unexcused("firing")
            await asyncio.sleep(1)

    async def observe_memory(self) -> None:
        while True:
            for host in self.primary.hosts + self.standby.hosts:
                with contextlib.suppress(Failure, OSError, IndexError):  # the store is down
                    self.peak_mib = max(self.peak_mib, host.process.memory_mib())
            await asyncio.sleep(0.25)

    def start(self, workload: Workload) -> None:
        async def run() -> None:
            try:
                while workload in self.running:
                    began = time.monotonic()
                    await workload.step()
                    workload.steps += 1
                    seconds = time.monotonic() - began
                    if not workload.quota:
                        self.longest_step = max(self.longest_step, seconds)
                    await asyncio.sleep(workload.period - seconds)
            except Exception:
                self.fail(workload.name)

        self.running[workload] = asyncio.create_task(run())

    async def stop(self, *workloads: Workload) -> None:
        await asyncio.gather(*(self.running.pop(workload) for workload in workloads))

    async def create_namespace(self, workload: Workload) -> None:
        name = workload.name
        async with await self.primary.connect(user="admin") as admin:
            workload.db = await admin.create_namespace(name, workload.mode)
            for tenth in range(1, GROWING_TENTHS + 1):
                await workload.split(tenth)
        await self.primary.command("user", "grant", "shop", "write", "-n", name)
        workload.db = await self.primary.connect(name)

    def seconds_until(self, share: float) -> float:
        return self.began + share * self.plan.minutes * 60 - time.time()

    # The last release.

    async def set_up(self) -> None:
        await create_network()
        for number in (1, 2, 3):
            await self.primary.add_host(number)
        await self.standby.add_host(6)
        await self.primary.until_healthy()
        for user in ("admin", "shop", "prometheus"):
            await self.primary.command("user", "create", user)
        for workload in (self.bulk, self.bank, self.members, self.jobs):
            await self.create_namespace(workload)
        for words in (["app", "push", f"{applications.FOLDER}/members"],
                      ["region", "split", "--parts", "('members.by_email')"],
                      ["user", "grant", "shop", "call"]):
            await eventually(partial(self.primary.command, *words, "-n", "members"))
        self.prometheus.start(self.primary, self.standby)

    async def load(self) -> None:
        await self.bulk.load(FULL_BYTES * min(1, self.plan.minutes / FULL_MINUTES))
        for workload in (self.bulk, self.bank, self.members, self.jobs):
            self.start(workload)

    async def first_backup(self) -> None:
        await self.backup.start(self.cleanup)

    def follow_repository(self) -> None:
        self.follower = Process(self.folder / "standby.log", *self.standby.options, "restore",
                                *self.backup.reading, "--follow", program=self.standby.program)
        self.cleanup.callback(self.follower.kill)

    async def load_standby(self) -> None:
        async def has_loaded() -> None:
            require("is loaded" in self.follower.log.read_text(), self.follower.quote_log())

        self.follow_repository()
        await eventually(has_loaded, seconds=LONG_PATIENCE_SECONDS)
        await until_current(self.standby, self.follower, LONG_PATIENCE_SECONDS)

    # The upgrade, as in docs/guides/upgrade.md.

    async def install(self, program: str) -> None:
        for host in self.primary.hosts:
            await host.install(program)
            await self.primary.until_healthy()
            await asyncio.sleep(self.plan.minutes * 60 * MIXED_SHARE)
            await self.backup.catch_up()
            await self.backup.catch_up()

    async def upgrade(self) -> None:
        await self.install(PROGRAM)

    async def downgrade(self) -> None:
        await self.install(LAST_RELEASE)

    async def finalize(self) -> None:
        self.gaps_before = await self.backup.gaps()
        await self.standby.hosts[0].install(PROGRAM)
        for site in (self.primary, self.standby):
            site.program = PROGRAM
            await eventually(partial(site.command, "cluster", "finalize"))
        await self.backup.process.stop(signal.SIGTERM, TOLD_TO_STOP)
        self.backup.follow(self.cleanup)
        await self.follower.stop(signal.SIGTERM, TOLD_TO_STOP)
        self.follow_repository()
        await until_current(self.standby, self.follower, LONG_PATIENCE_SECONDS)
        self.finalized = time.time()

    # The new release.

    async def tenants_come(self) -> None:
        quotas = self.primary.folder / "policy/quotas"
        quotas.mkdir(parents=True)
        for tenant in (self.greedy, self.hoarder):
            await self.create_namespace(tenant)
            (quotas / f"{tenant.name}.lua").write_text(tenant.quota_file())
        await self.primary.command("policy", "push", quotas.parent)
        self.prometheus.excused |= TENANTS_ALERTS
        self.start(self.greedy)
        self.start(self.hoarder)
        await self.prometheus.until_firing("NamespaceFull@primary")
        await self.greedy.check_rate()

    async def tenants_leave(self) -> None:
        await self.greedy.check_rate()
        await self.stop(self.greedy, self.hoarder)
        await self.hoarder.check(self.hoarder.db)
        await self.hoarder.write(dict.fromkeys(self.hoarder.rows))

    async def points_in_time(self) -> None:
        await self.backup.catch_up()
        target, now = Cluster(self.folder / "restored", 1, self.cleanup), time.time() - 5
        await target.start("storage = { ballast_bytes = 0 }")
        for number in range(MOMENTS):
            moment = self.finalized + (now - self.finalized) * (number + 1) / MOMENTS
            at = datetime.fromtimestamp(moment, timezone.utc).isoformat(timespec="milliseconds")
            for name, check in [("bank", self.bank.check_at), ("members", self.members.check_at)]:
                copy = f"{name}-{number}"
                await self.backup.restore(target, "--at", at, "-n", name, "--as", copy)
                async with await target.connect(copy) as db:
                    await retried(partial(check, db, moment))
        await target.stores[0].process.stop(signal.SIGTERM)

    async def check_primary(self) -> None:
        await self.stop(self.bulk, self.jobs)
        await self.jobs.finish(self.jobs.producer)
        completed = (self.primary.folder / "completed").read_text().split()
        require(len(completed) == len({*completed}), "a job has completed twice")
        await retried(partial(self.bulk.check, self.bulk.db))
        self.prometheus.excused -= TENANTS_ALERTS
        await self.prometheus.until_silent("firing", "pending")

    async def compare_replicas(self) -> None:
        """A second replica confirms each region of a backup."""
        file = self.folder / "full.backup"
        backup = Process(self.folder / "compare.log", *self.primary.options,
                         "backup", "create", file)
        code = await asyncio.to_thread(backup.child.wait)
        require(code == 0 and "unconfirmed" not in backup.log.read_text(), backup.quote_log())
        file.unlink()

    async def switchover(self) -> None:
        """As in docs/guides/backup.md, while the bank and the table are being written."""
        await asyncio.sleep(self.seconds_until(LOAD_ENDS))
        self.follower.require_running()
        self.prometheus.excused.add("WritesStopped@primary")
        stop = json.loads(await self.primary.command("backup", "stop-writes", "-o", "json"))
        stopped, old_bank, old_members = time.time(), self.bank.db, self.members.db
        await self.backup.restore(self.standby, "--promote", "--stopped-at", stop["time"])
        await self.backup.restore(self.standby, "--users")
        for workload in (self.bank, self.members):
            workload.db = await self.standby.connect(workload.name)
        await asyncio.sleep(10)
        await self.stop(self.bank, self.members)
        await self.bank.check_at(old_bank, stopped)
        await self.members.check_at(old_members, stopped)
        require(await self.backup.gaps() == self.gaps_before, "the continuous backup has a gap")

    async def check_standby(self) -> None:
        for workload in (self.bank, self.members, self.hoarder, self.bulk):
            async with await self.standby.connect(workload.name) as db:
                await workload.check(db)
        await self.jobs.check_site(self.standby)

    async def run_parts(self) -> None:
        events = faults.Faults(self.primary, self.backup, self.prometheus)
        print("    time  part                seconds  longest step  peak MiB  alerts")
        for work in (self.load, self.first_backup, self.load_standby, self.upgrade,
                     self.downgrade, self.upgrade, self.finalize, self.tenants_come,
                     *(getattr(events, name) for name in self.chosen or faults.ALL)):
            await self.part(work)
        for name in itertools.cycle([name for name in faults.REPEATED
                                     if name in (self.chosen or faults.ALL)]):
            if self.seconds_until(FAULTS_END) < 0:
                break
            await self.part(getattr(events, name))
        for work in (self.tenants_leave, self.points_in_time, self.compare_replicas,
                     self.check_primary, self.switchover, self.check_standby):
            await self.part(work)

    async def run(self) -> None:
        await self.set_up()
        async with (self.jobs.bullmq(self.primary, "work"),
                    self.jobs.bullmq(self.primary, "produce") as producer):
            self.jobs.producer = producer
            tasks = [asyncio.create_task(work()) for work in
                     (self.run_parts, self.observe_alerts, self.observe_memory)]
            ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            ended.pop().result()
        self.report()

    def report(self) -> None:
        runs = Counter((self.primary.folder / "done").read_text().split())
        print(f"in {(time.time() - self.began) / 60:.0f} minutes: {self.bank.operations // 3} "
              f"transfers, {self.members.operations} calls, {self.bulk.operations} puts, and "
              f"{self.jobs.operations} jobs, of which {runs.total() - len(runs)} ran again; "
              f"{self.gaps_before} gaps before the finalization")
        if self.failures:
            sys.exit("FAILED: " + ", ".join(self.failures))


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/endurance/release/run.sh")
    parser.add_argument("minutes", type=float, nargs="?", default=FULL_MINUTES)
    parser.add_argument("--fault", action="append", default=[], choices=faults.ALL,
                        help="cause only this fault; may be repeated")
    arguments = parser.parse_args()
    plan = Plan(arguments.minutes)
    run_in_folder(plan, lambda folder, cleanup: Run(plan, arguments.fault, folder, cleanup).run())


main()
