"""Real nodes, each on an ext4 file system of its own."""

import contextlib
import os
import re
import shutil
import subprocess
import time
from pathlib import Path

from disk_draw import MIB, Draw
from stores import Process
from waiting import PATIENCE_SECONDS, PROGRAM, Failure, require

QUOTED_LINES = 25


def run(*words: object) -> None:
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True,
                          timeout=PATIENCE_SECONDS)
    require(done.returncode == 0, f"a command has failed: {done.args}: {done.stdout}{done.stderr}")


class Node:
    process: Process

    def __init__(self, disk: Path, address: str, redis: str) -> None:
        self.disk, self.address, self.redis = disk, address, redis
        self.config, self.log = disk.with_suffix(".lua"), disk.with_suffix(".log")
        self.starts_at: float | None = 0  # None: it should be running

    def mount(self, mib: int) -> None:
        image = self.disk.with_suffix(".image")
        self.disk.mkdir()
        run("truncate", "--size", mib * MIB, image)
        run("mkfs.ext4", "-q", "-m", 0, "-b", 4096, image)
        run("mount", "-o", "loop", image, self.disk)
        image.unlink()

    def occupy(self, name: str, most: int = 1 << 40) -> None:
        """Lets a foreign file grow by `most` bytes, or until the disk has no block left."""
        with (self.disk / name).open("ab") as file:
            for step in 16 * MIB, MIB, 4096:
                with contextlib.suppress(OSError):
                    while most >= step:
                        os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
                        most -= step

    def kill(self, seconds: float) -> None:
        self.watch()
        self.process.kill()
        self.starts_at = time.monotonic() + seconds

    def watch(self) -> None:
        """Starts the node when that is due, and fails if it has ended by itself."""
        if self.starts_at is None:
            if (code := self.process.child.poll()) is not None:
                raise Failure(f"a node has exited: node {self.disk.name}, with {code}")
        elif time.monotonic() >= self.starts_at:
            self.process, self.starts_at = Process(self.log, "start", "--config", self.config), None

    def free_mib(self) -> int:
        return shutil.disk_usage(self.disk).free // MIB

    def report(self) -> str:
        """For a failure: the use of the disk, and the log's last lines above the level info."""
        usage = subprocess.run("du -sm data/*/ *", shell=True, cwd=self.disk, text=True,
                               capture_output=True).stdout.split()
        lines = self.log.read_text(errors="replace").splitlines()
        notable = [line for line in lines[:-5] if not re.search(r"level=(info|debug)", line)]
        return "\n    ".join([f"node {self.disk.name}, in MiB: {self.free_mib()} free "
                              + " ".join(usage), *notable[-QUOTED_LINES:], *lines[-5:]])


def new_nodes(folder: Path, draw: Draw) -> list[Node]:
    """Their ports are free, because the seed has a network namespace of its own."""
    nodes = [Node(folder / str(number), f"127.0.0.1:{7700 + number}", f"127.0.0.1:{6400 + number}")
             for number in range(1, draw.nodes + 1)]
    members = ", ".join(f"{{ id = {node.disk.name}, address = '{node.address}' }}"
                        for node in nodes if draw.nodes > 1)
    databases = ", ".join(f"'rows-{number}'" for number in range(len(draw.rounds) + 1))
    for index, node in enumerate(nodes):
        node.mount(draw.disk_mib)
        node.occupy("foreign", (draw.foreign_mib + index * draw.uneven_mib) * MIB)
        node.config.write_text(f"""return {{
            data_dir = '{node.disk}/data', address = '{node.address}', http = {{ address = '' }},
            init = {{ store_id = {index + 1}, cluster_id = '{draw.seed + 1:032x}' }},
            redis = {{ address = '{node.redis}', databases = {{ {databases} }} }},
            cluster = {{ stores = {{ {members} }} }}, storage = {{ {draw.storage} }} }}""")
        run(PROGRAM, "init", "--config", node.config)
    return nodes
