"""Continuous backup of the whole run into a folder."""

import contextlib
import json
from datetime import datetime, timezone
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
        await self.catch_up()

    async def catch_up(self) -> None:
        """Waits until all acknowledged writes are saved."""
        now = datetime.now(timezone.utc).strftime("%FT%T")

        async def ask() -> None:
            status = json.loads(await self.cluster.command("backup", "status", "-o", "json"))
            saved = str(status.get("changes_time", ""))[:len(now)]
            require(saved > now, f"the continuous backup lags. {self.process.quote_log()}")

        await eventually(ask)

    async def restore(self, target: Cluster) -> None:
        await target.command("restore", self.repository, "--key", self.folder / "restore.key")

    async def gaps(self) -> int:
        """Each gap causes another backup."""
        backups = await command(
            "backup", "list", self.repository, "--key", self.folder / "backup.key", "-o", "json")
        return len(json.loads(backups)) - 1
