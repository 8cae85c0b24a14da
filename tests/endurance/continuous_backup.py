"""Continuous backup of the whole run into a folder."""

import contextlib
import json
from datetime import datetime, timedelta, timezone
from pathlib import Path

from stores import Cluster, Process
from waiting import command, eventually, require


class ContinuousBackup:
    process: Process

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster, self.folder, self.repository = cluster, folder, folder / "repository"

    async def start(self, cleanup: contextlib.ExitStack) -> None:
        await command("backup", "init", self.repository, "--keys", self.folder)
        self.process = Process(
            self.folder / "backup.log", "-e", self.cluster.endpoint, "backup", "follow",
            self.repository, "--key", self.folder / "backup.key", "--every", "1s")
        cleanup.callback(self.process.kill)
        await eventually(self.saved_until)

    async def saved_until(self) -> str:
        status = json.loads(await self.cluster.command("backup", "status", "-o", "json"))
        require(status.get("changes_time"), f"no change is saved: see {self.process.log}")
        return str(status["changes_time"])

    async def catch_up(self) -> None:
        """Waits until the repository has all acknowledged writes, whatever the clocks' offset."""
        goal = (datetime.now(timezone.utc) + timedelta(seconds=2)).strftime("%FT%T")

        async def has_caught_up() -> None:
            require(await self.saved_until() >= goal, f"the backup lags: see {self.process.log}")

        await eventually(has_caught_up)

    async def restore(self, target: Cluster) -> None:
        await target.command("restore", self.repository, "--key", self.folder / "restore.key")

    async def gaps(self) -> int:
        """Each gap causes another backup."""
        backups = await command(
            "backup", "list", self.repository, "--key", self.folder / "backup.key", "-o", "json")
        return len(json.loads(backups)) - 1
