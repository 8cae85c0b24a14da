"""Clusters with TLS whose stores have network namespaces, set up as in docs/guides/cluster.md."""

import contextlib
import os
import signal
from pathlib import Path
from typing import Any

import flotilla
from stores import Cluster, Process, Store
from waiting import PATIENCE_SECONDS, command, eventually, require, retried

LAST_RELEASE = os.environ["FLOTILLA_RELEASED"]
MEMORY_MIB = 256  # so little that the caches fill


async def ip(words: str) -> None:
    await command(*words.split(), program="ip")


async def create_network() -> None:
    """The bridge connects the hosts with each other and with the test, and with nothing else."""
    await ip("link add bridge0 address 02:00:00:00:00:fe type bridge")
    await ip("address add 10.0.0.254/24 dev bridge0")
    await ip("link set bridge0 up")


class Host(Store):
    def __init__(self, folder: Path, number: int, program: str,
                 cleanup: contextlib.ExitStack) -> None:
        self.number, self.name, self.ip = number, f"host{number}", f"10.0.0.{number}"
        self.program = program
        super().__init__(folder / self.name, f"{self.ip}:7700", cleanup)

    async def create(self, *join: object) -> None:
        await ip(f"netns add {self.name}")
        await ip(f"link add port{self.number} type veth peer name eth0 netns {self.name}")
        await ip(f"link set port{self.number} master bridge0 up")
        for words in (f"address add {self.ip}/24 dev eth0", "link set eth0 up", "link set lo up"):
            await ip(f"-n {self.name} {words}")
        self.config.write_text(f"""return {{
            data_dir = '{self.folder}', address = '{self.address}',
            http = {{ address = '0.0.0.0:7780' }}, redis = {{ address = '{self.ip}:6379' }},
            cluster = {{ labels = 'zone=z{self.number},host={self.name}' }},
            memory_bytes = '{MEMORY_MIB}MiB' }}""")
        await self.command("init", *join)
        self.start()

    async def command(self, *arguments: object) -> str:
        return await command("netns", "exec", self.name, self.program, *arguments,
                             "--config", self.config, program="ip")

    def start(self) -> None:
        self.process = Process(self.folder.with_suffix(".log"), "netns", "exec", self.name,
                               self.program, "start", "--config", self.config, program="ip")
        self.cleanup.callback(self.process.kill)

    async def restart(self, how: signal.Signals) -> None:
        await self.process.stop(how)
        self.start()
        await self.until_ready()

    async def until_ready(self) -> None:
        async def ask() -> None:
            require(await self.metric("ready"), f"{self.name} is not ready")

        await eventually(ask)

    async def install(self, program: str) -> None:
        self.program = program
        await self.restart(signal.SIGTERM)


class Site(Cluster):
    """Commands run as the administrator, and applications as the user `shop`."""

    def __init__(self, folder: Path, cleanup: contextlib.ExitStack) -> None:
        super().__init__(folder, 0, cleanup)
        self.folder, self.cleanup, self.program = folder, cleanup, LAST_RELEASE
        self.hosts: list[Host] = []

    def credentials(self, user: str) -> dict[str, Any]:
        return {"ca_file": f"{self.folder}/{user}/ca.crt",
                "cert_file": f"{self.folder}/{user}/user.crt",
                "key_file": f"{self.folder}/{user}/user.key"}

    @property
    def options(self) -> list[object]:
        return [*super().options, "--certs", self.folder / "admin"]

    async def add_host(self, number: int) -> Host:
        host = Host(self.folder, number, self.program, self.cleanup)
        host.credentials = self.credentials("admin")
        if self.hosts:
            token = await self.command("cluster", "token")
            await host.create("--join", self.hosts[0].ip, "--token", token.strip())
        else:
            await host.create()
            for user in ("admin", "shop", "prometheus"):
                await eventually(lambda: host.command("cert", "user", self.folder / user))
        await host.until_ready()
        self.hosts.append(host)
        self.endpoint = ",".join(each.address for each in self.hosts)
        return host

    async def connect(self, namespace: str = "default", user: str = "shop") -> flotilla.AsyncClient:
        return await retried(lambda: flotilla.connect_async(
            self.endpoint, namespace=namespace, timeout=PATIENCE_SECONDS, exactly_once=True,
            **self.credentials(user)))
