"""Continuous backup of the whole run into a folder."""

import contextlib
import json
from datetime import datetime, timezone
from pathlib import Path

from stores import Cluster, Process
from waiting import LONG_PATIENCE_SECONDS, PATIENCE_SECONDS, command, eventually, require


async def until_current(cluster: Cluster, process: Process, seconds: float) -> None:
    """Waits until the cluster's continuous backup, or the standby, has all acknowledged writes."""
    now = datetime.now(timezone.utc).strftime("%FT%T")

    async def ask() -> None:
        status = json.loads(await cluster.command("backup", "status", "-o", "json"))
        saved = str(status.get("changes_time", ""))[:len(now)]
        require(saved > now, f"the changes lag. {process.quote_log()}")

    await eventually(ask, seconds=seconds)


class ContinuousBackup:
    process: Process

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster, self.folder, self.repository = cluster, folder, folder / "repository"
        self.writing = (self.repository, "--key", folder / "backup.key")  # arguments of commands
        self.reading = (self.repository, "--key", folder / "restore.key")

    async def start(self, cleanup: contextlib.ExitStack) -> None:
        await command("backup", "init", self.repository, "--keys", self.folder,
                      program=self.cluster.program)
        self.follow(cleanup)
        await self.catch_up(LONG_PATIENCE_SECONDS)

    def follow(self, cleanup: contextlib.ExitStack) -> None:
        self.process = Process(self.folder / "backup.log", *self.cluster.options, "backup",
                               "follow", *self.writing, "--every", "1s",
                               program=self.cluster.program)
        cleanup.callback(self.process.kill)

    async def catch_up(self, seconds: float = PATIENCE_SECONDS) -> None:
        await until_current(self.cluster, self.process, seconds)

    async def restore(self, target: Cluster, *options: object) -> None:
        await target.command("restore", *self.reading, *options)

    async def gaps(self) -> int:
        """Each gap causes another backup."""
        return len(json.loads(await command("backup", "list", *self.writing, "-o", "json"))) - 1
