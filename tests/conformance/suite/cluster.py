"""Real nodes, and the command line with which the suite changes and reads their cluster."""

import asyncio
import contextlib
import json
import os
import secrets
import signal
from pathlib import Path
from typing import Any

from .ports import address, free_port
from .verdict import Broken, until

_PATIENCE_S = 90
_ENVIRONMENT = {name: value for name, value in os.environ.items()
                if not name.startswith("FLOTILLA_")}  # these would be options


async def run(*command: str | Path, text: str = "") -> tuple[int, str, str]:
    """Runs a program with `text` as its input. Returns its exit code, output and errors."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe,
                                                   env=_ENVIRONMENT)
    try:
        output, errors = await process.communicate(text.encode())
    finally:
        code = await kill(process)
    return code, output.decode(), errors.decode(errors="replace")


async def kill(process: asyncio.subprocess.Process) -> int:
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, signal.SIGKILL)  # process.kill() may reap it before asyncio does
    return await process.wait()


class Cluster:
    """Nodes are numbered from 0. Policies are paused: regions change only if a case says so."""

    def __init__(self, program: Path, folder: Path, size: int, config: str = "") -> None:
        self.id = secrets.token_hex(16)
        self.ports = [free_port() for _ in range(size)]
        self.options: list[str | Path] = []  # of each command
        self._program, self._folder, self._config = program, folder, config
        self._processes: dict[int, asyncio.subprocess.Process] = {}
        self._serving: set[int] = set()

    @property
    def addresses(self) -> list[str]:
        return [address(port) for port in self.ports]

    async def start(self) -> None:
        self._folder.mkdir(parents=True)
        stores = ", ".join(f"{{ id = {store}, address = '{at}' }}"
                           for store, at in enumerate(self.addresses, 1))
        for node, at in enumerate(self.addresses):
            self._file(node, "lua").write_text(f"""return {{
  data_dir = [[{self._file(node, "data")}]], address = '{at}',
  http = {{ address = '' }}, console = {{ address = 'off' }},
  init = {{ store_id = {node + 1}, cluster_id = '{self.id}' }},
  cluster = {{ stores = {{ {stores} }} }},
  storage = {{ ballast_bytes = 0, segment_bytes = '4MiB', disk_reserve_percent = 0 }},
  {self._config}
}}
""")
            code, _, errors = await run(self._program, "init", "-c", self._file(node, "lua"))
            if code != 0:
                raise Broken(f"flotilla init has failed: {errors}")
        for node in range(len(self.ports)):
            await self.start_node(node)
        await self.insist("policy", "pause", "--repairs")

    async def close(self) -> None:
        await asyncio.gather(*map(self.kill_node, list(self._processes)))

    async def start_node(self, node: int) -> None:
        if node in self._processes:
            await self._processes[node].wait()  # a killed one may still hold its files
        ready, log = self._file(node, "ready"), self._file(node, "log")
        with ready.open("w") as output, log.open("a") as errors:
            process = self._processes[node] = await asyncio.create_subprocess_exec(
                self._program, "start", "-c", self._file(node, "lua"), env=_ENVIRONMENT,
                stdin=asyncio.subprocess.DEVNULL, stdout=output, stderr=errors)
        await until("a node is ready", lambda: ready.read_text() or process.returncode is not None,
                    Broken, _PATIENCE_S)
        if process.returncode is not None:
            raise Broken(f"a node did not start: see {log}")
        self._serving.add(node)

    async def kill_node(self, node: int) -> None:
        self._serving.discard(node)
        await kill(self._processes[node])

    def freeze_node(self, node: int) -> None:
        self._serving.discard(node)
        os.kill(self._processes[node].pid, signal.SIGSTOP)

    def thaw_node(self, node: int) -> None:
        os.kill(self._processes[node].pid, signal.SIGCONT)
        self._serving.add(node)

    async def command(self, *words: str, done_if: str | None = None, text: str = "") -> str:
        """Runs a command of `flotilla` once. An error that contains `done_if` is no failure."""
        endpoints = ",".join(self.addresses[node] for node in sorted(self._serving))
        code, output, errors = await run(self._program, "-e", endpoints, "--timeout",
                                         str(_PATIENCE_S * 1000), *self.options, *words, text=text)
        if code != 0 and not (done_if and done_if in errors):
            raise Broken(f"flotilla {' '.join(words)} has failed: {errors.strip()}")
        return output

    async def insist(self, *words: str, done_if: str | None = None, text: str = "") -> str:
        """Repeats a command until it succeeds. It must be one that does no harm twice."""
        end = asyncio.get_running_loop().time() + _PATIENCE_S
        while True:
            try:
                return await self.command(*words, done_if=done_if, text=text)
            except Broken:
                if asyncio.get_running_loop().time() > end:
                    raise
            await asyncio.sleep(0.1)

    async def query(self, *words: str) -> Any:
        return json.loads(await self.insist(*words, "-o", "json"))

    def _file(self, node: int, suffix: str) -> Path:
        return self._folder / f"{node + 1}.{suffix}"
