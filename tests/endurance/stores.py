"""Real stores on loopback, and what they use."""

import asyncio
import contextlib
import os
import re
import secrets
import signal
import socket
import subprocess
from collections import Counter
from pathlib import Path
from typing import Any

import flotilla
from waiting import PATIENCE_SECONDS, PROGRAM, Failure, command, eventually, require, retried

QUOTED_LINES = 100


def free_address() -> str:
    """The port is below those of outgoing connections, which could take it during a restart."""
    while True:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", 20000 + secrets.randbelow(10000)))
            return "%s:%d" % probe.getsockname()


class Process:
    """A run of the program in the background, which appends its output to a file."""

    def __init__(self, log: Path, *arguments: object, program: object = PROGRAM) -> None:
        self.log = log
        with log.open("a") as output:
            self.child = subprocess.Popen(
                list(map(str, [program, *arguments])), stdout=output, stderr=output)

    def quote_log(self) -> str:
        """For the message of a failure, because CI does not keep the file."""
        lines = self.log.read_text(errors="replace").splitlines()
        return "\n    ".join([f"{self.log} ends with:", *lines[-QUOTED_LINES:]])

    def require_running(self) -> None:
        if self.child.poll() is not None:
            raise Failure(f"a process has ended with {self.child.returncode}. {self.quote_log()}")

    def proc(self, name: str) -> Path:
        self.require_running()
        return Path(f"/proc/{self.child.pid}/{name}")

    def field(self, file: str, name: str) -> int:
        return int(re.findall(rf"^{name}:\s*(\d+)", self.proc(file).read_text(), re.M)[0])

    def cpu_us(self) -> int:
        ticks = self.proc("stat").read_text().rpartition(")")[2].split()[11:13]
        return sum(map(int, ticks)) * 10**6 // os.sysconf("SC_CLK_TCK")

    def memory_mib(self) -> float:
        """Without pages of files, which the kernel takes back when other programs need memory."""
        return self.field("status", "RssAnon") / 1024

    def descriptors(self) -> int:
        return len(os.listdir(self.proc("fd")))

    async def stop(self, how: signal.Signals, clean: int = 0) -> None:
        self.require_running()
        self.child.send_signal(how)
        code = await asyncio.to_thread(self.child.wait, PATIENCE_SECONDS)
        if code != clean and how != signal.SIGKILL:
            raise Failure(f"a stop has ended with {code}. {self.quote_log()}")

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()


class Store:
    process: Process

    def __init__(self, folder: Path, address: str, cleanup: contextlib.ExitStack) -> None:
        self.folder, self.address, self.cleanup = folder, address, cleanup
        self.config = folder.with_suffix(".lua")
        self.credentials: dict[str, Any] = {}  # options of connect()
        self.earlier_usage = Counter[str]()  # of the processes that have ended
        self.restarting = asyncio.Lock()

    def start(self) -> None:
        self.process = Process(self.folder.with_suffix(".log"), "start", "--config", self.config)
        self.cleanup.callback(self.process.kill)

    async def restart(self, how: signal.Signals) -> None:
        async with self.restarting:
            self.earlier_usage = await self.usage()
            await self.process.stop(how)
            self.start()
            await self.metric("ready")

    async def metric(self, name: str) -> int:
        async def ask() -> int:
            self.process.require_running()
            async with flotilla.connect_async(self.address, **self.credentials) as db:
                return int((await db.admin("metrics", prefix="flotilla_" + name))[0]["value"])

        return await eventually(ask, (flotilla.Error,))

    async def usage(self) -> Counter[str]:
        """Totals since the first start. The bytes are those of files and sockets."""
        return self.earlier_usage + Counter(
            flushes=await self.metric("engine_flushes_total"), cpu_us=self.process.cpu_us(),
            read=self.process.field("io", "rchar"), written=self.process.field("io", "wchar"))

    def file_sizes(self) -> list[int]:
        sizes = []
        for folder, _, names in os.walk(self.folder):
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    sizes.append(os.path.getsize(f"{folder}/{name}"))
        return sizes


class Cluster:
    program = PROGRAM  # of its commands

    def __init__(self, folder: Path, count: int, cleanup: contextlib.ExitStack) -> None:
        folder.mkdir()
        addresses = set[str]()
        while len(addresses) < count:
            addresses.add(free_address())
        self.stores = [Store(folder / str(number), address, cleanup)
                       for number, address in enumerate(addresses, 1)]
        self.endpoint = ",".join(addresses)

    async def start(self, options: str) -> None:
        """`options` are Lua, for the config of each store."""
        cluster_id = secrets.token_hex(16)
        members = ", ".join(f"{{ id = {number}, address = '{store.address}' }}"
                            for number, store in enumerate(self.stores, 1))
        for number, store in enumerate(self.stores, 1):
            store.config.write_text(f"""return {{
                data_dir = '{store.folder}', address = '{store.address}', http = {{ address = '' }},
                init = {{ store_id = {number}, cluster_id = '{cluster_id}' }},
                cluster = {{ stores = {{ {members} }} }}, {options} }}""")
            await command("init", "--config", store.config)
            store.start()
        await self.until_healthy()

    @property
    def options(self) -> list[object]:
        """What a command needs to reach the cluster."""
        return ["-e", self.endpoint]

    async def command(self, *arguments: object) -> str:
        return await command(*self.options, *arguments, program=self.program)

    async def connect(self, namespace: str = "default") -> flotilla.AsyncClient:
        return await retried(lambda: flotilla.connect_async(
            self.endpoint, namespace=namespace, timeout=PATIENCE_SECONDS, exactly_once=True))

    async def until_healthy(self, seconds: float = PATIENCE_SECONDS) -> None:
        await eventually(lambda: self.command("region", "check"), seconds=seconds)

    async def until_compacted(self) -> None:
        async def is_compacted() -> None:
            for store in self.stores:
                require(not await store.metric("engine_compactions"),
                        f"{store.folder} keeps compacting without load")

        await eventually(is_compacted)
