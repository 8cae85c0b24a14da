"""What happens to the upgraded cluster. A fault that lasts ends when Prometheus has reported it."""

import asyncio
import contextlib
import json
import mmap
import random
import signal
from collections.abc import AsyncIterator

from continuous_backup import ContinuousBackup
from release.hosts import Host, Site, ip
from release.prometheus import Prometheus
from stores import Process
from waiting import LONG_PATIENCE_SECONDS, Failure, command, eventually, require

NODE_ALERT_SECONDS = 150  # the rules wait a minute; applications give up after three
# spec/sim/verdicts_spec.lua has this rule too
HARMFUL_RULE = """return {
  scope = { namespace = 'bulk' },
  prefer_leader = function(store, _, context) return store.id ~= context.region.leader end,
}"""


class Faults:
    def __init__(self, site: Site, backup: ContinuousBackup, prometheus: Prometheus) -> None:
        self.site, self.backup, self.prometheus = site, backup, prometheus
        self.random = random.Random("faults")

    def any_host(self) -> Host:
        return self.random.choice(self.site.hosts)

    async def until_node_alert(self, *patterns: str) -> None:
        await self.prometheus.until_firing(*patterns, seconds=NODE_ALERT_SECONDS)

    @contextlib.asynccontextmanager
    async def killed(self, *hosts: Host) -> AsyncIterator[None]:
        for host in hosts:
            host.process.require_running()
            host.process.kill()
        try:
            yield
        finally:
            for host in hosts:
                host.start()
            for host in hosts:
                await host.until_ready()

    async def rolling_restart(self) -> None:
        for host in self.site.hosts:
            await host.restart(signal.SIGTERM)
            await self.site.until_healthy()

    async def crashes(self) -> None:
        """One store after the other, and then the backup's process."""
        for host in self.site.hosts:
            async with self.killed(host):
                await asyncio.sleep(self.random.uniform(0, 10))
            await self.site.until_healthy()
        await self.backup.process.stop(signal.SIGKILL)
        self.backup.follow(self.site.cleanup)
        await self.backup.catch_up()

    async def crash_of_all(self) -> None:
        async with self.killed(*self.site.hosts):
            pass

    async def lost_store(self) -> None:
        host = self.any_host()
        async with self.killed(host):
            await self.until_node_alert(f"NodeUnreachable@{host.ip}")

    async def partition(self) -> None:
        """Packets between one store and the others get lost. Clients still reach all stores."""
        lonely = self.any_host()
        others = [host for host in self.site.hosts if host is not lonely]
        cuts = [(a, b) for host in others for a, b in [(host, lonely), (lonely, host)]]
        for a, b in cuts:
            await ip(f"-n {a.name} neighbour replace {b.ip} dev eth0 lladdr 02:00:00:00:00:00")
        try:
            await self.until_node_alert(f"NotReady@{lonely.ip}")
        finally:
            for a, b in cuts:
                await ip(f"-n {a.name} neighbour delete {b.ip} dev eth0")

    async def read_error(self) -> None:
        """No store can read its data files. None may give one up, which would leave an alert."""
        with contextlib.ExitStack() as tracers:
            for host in self.site.hosts:
                paths = [f"--trace-path={file}" for file in host.folder.glob("db/*.sst")]
                tracer = Process(
                    host.folder.with_suffix(".strace"), "-qq", "-f", "-o", "/dev/null", *paths,
                    "--trace=pread64", "--inject=pread64:error=EIO", "-p", host.process.child.pid,
                    program="strace")
                tracers.callback(tracer.child.wait)
                tracers.callback(tracer.child.terminate)
            # A store whose write or compaction fails restarts, and does not answer meanwhile.
            await self.until_node_alert("FileUnreadable@*", "NodeUnreachable@*")

    async def flipped_byte(self) -> None:
        host = self.any_host()
        number, earlier = (await self.row_of(host))["id"], await host.metric("disk_recent_damages")

        async def flip() -> None:
            """A compaction may replace the file before anything has read the byte."""
            files = [file for file in host.folder.glob("db/*.sst") if file.stat().st_size > 2**20]
            require(files, f"{host.name} has no large file")
            with max(files).open("r+b") as file, mmap.mmap(file.fileno(), 0) as content:
                content[self.random.randrange(len(content) // 2)] ^= 0xFF
            with contextlib.suppress(Failure):  # the store restarts when it finds the byte
                await self.site.command("store", "compact", number)
            await self.site.until_healthy(LONG_PATIENCE_SECONDS)
            require(await host.metric("disk_recent_damages") > earlier, "the byte was not found")

        self.prometheus.excused.add(f"FileDamaged@{host.ip}")  # it warns of the disk for a day
        await eventually(flip, (Failure, FileNotFoundError))
        await self.until_node_alert(f"FileDamaged@{host.ip}")

    async def row_of(self, host: Host) -> dict[str, str]:
        rows = json.loads(await self.site.command("store", "list", "-o", "json"))
        return next(row for row in rows if row["address"] == host.address)

    async def fourth_store(self) -> None:
        host = await self.site.add_host(4)
        self.prometheus.discover()

        async def has_its_share() -> None:
            first, fourth = [int((await self.row_of(each))["regions"])
                             for each in (self.site.hosts[0], host)]
            require(2 * fourth > first, f"the fourth store has only {fourth} regions")

        await eventually(has_its_share, seconds=LONG_PATIENCE_SECONDS)

    async def harmful_policy(self) -> None:
        policy = self.site.folder / "policy"
        rule = policy / "rules/one.lua"
        rule.parent.mkdir(exist_ok=True)
        rule.write_text(HARMFUL_RULE)
        await self.site.command("policy", "push", policy, "--trial", "30m")
        rule.unlink()
        await self.prometheus.until_firing("PolicyRolledBack@primary")
        await self.site.command("policy", "rollback")  # confirms it

    async def repository_outage(self) -> None:
        """The repository looks like a mount point whose file system has gone."""
        await command("-t", "tmpfs", "-r", "none", self.backup.repository, program="mount")
        try:
            await self.prometheus.until_firing(
                *(f"ChangesBehind@{host.ip}" for host in self.site.hosts))
        finally:
            await command("--lazy", self.backup.repository, program="umount")
        await self.backup.catch_up()


ALL = ["rolling_restart", "harmful_policy", "lost_store", "partition", "read_error", "flipped_byte",
       "fourth_store", "crashes", "repository_outage", "crash_of_all"]
REPEATED = ["rolling_restart", "crashes", "partition", "lost_store", "crash_of_all"]
