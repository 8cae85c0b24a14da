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

    async def saved_beyond(self, time: str) -> str:
        """Waits until the repository reaches a later second than `time`, and returns that."""
        async def ask() -> str:
            status = json.loads(await self.cluster.command("backup", "status", "-o", "json"))
            saved = str(status.get("changes_time", ""))[:len(time)]
            require(saved > time, f"the continuous backup lags. {self.process.quote_log()}")
            return saved

        return await eventually(ask)

    async def catch_up(self) -> None:
        """Waits until all acknowledged writes are saved, and a store may stop (moments.md).

        A store keeps changes once a round has asked it. The next round saves those that it lacks.
        """
        asked = await self.saved_beyond(datetime.now(timezone.utc).strftime("%FT%T"))
        await self.saved_beyond(asked)

    async def restore(self, target: Cluster) -> None:
        await target.command("restore", self.repository, "--key", self.folder / "restore.key")

    async def gaps(self) -> int:
        """Each gap causes another backup."""
        backups = await command(
            "backup", "list", self.repository, "--key", self.folder / "backup.key", "-o", "json")
        return len(json.loads(backups)) - 1
