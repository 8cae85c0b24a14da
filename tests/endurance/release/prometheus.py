"""A real Prometheus with the shipped alerting rules."""

import asyncio
import contextlib
import json
import os
import urllib.request
from pathlib import Path

from release.hosts import Site
from stores import Process, free_address
from waiting import Failure, eventually, require

RULES = os.environ["FLOTILLA_ALERTS"]
ALERT_SECONDS = 900  # rules look back five minutes, and some then wait five more


class Prometheus:
    def __init__(self, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.folder, self.cleanup, self.address = folder, cleanup, free_address()
        self.sites: list[Site] = []
        self.seen = set[str]()
        self.excused = set[str]()  # alerts whose cause still exists

    def start(self, *sites: Site) -> None:
        self.sites = list(sites)
        self.discover()
        config = self.folder / "prometheus.yml"
        config.write_text(json.dumps({
            "global": {"scrape_interval": "5s", "evaluation_interval": "5s"},
            "rule_files": [RULES],
            "scrape_configs": [{
                "job_name": f"flotilla-{site.folder.name}", "scheme": "https",
                "tls_config": site.credentials("prometheus"),
                "file_sd_configs": [{"files": [f"{site.folder}/targets.json"]}],
            } for site in sites],
        }))
        self.process = Process(
            self.folder / "prometheus.log", "--config.file", config, "--web.listen-address",
            self.address, "--storage.tsdb.path", self.folder / "prometheus", program="prometheus")
        self.cleanup.callback(self.process.kill)

    def discover(self) -> None:
        for site in self.sites:
            targets = [f"{host.ip}:7780" for host in site.hosts]
            (site.folder / "targets.json").write_text(json.dumps([{"targets": targets}]))

    async def firing(self) -> set[str]:
        def ask() -> set[str]:
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with direct.open(f"http://{self.address}/api/v1/alerts", timeout=60) as response:
                return {alert["labels"]["alertname"].removeprefix("Flotilla")
                        for alert in json.load(response)["data"]["alerts"]
                        if alert["state"] == "firing"}

        names = await eventually(lambda: asyncio.to_thread(ask), (OSError,))
        self.seen |= names
        return names

    async def until_firing(self, *names: str, seconds: float = ALERT_SECONDS) -> None:
        async def ask() -> None:
            require(await self.firing() & {*names}, f"Prometheus has no alert {' or '.join(names)}")

        await eventually(ask, (Failure,), seconds)

    async def until_silent(self) -> None:
        async def ask() -> None:
            names = await self.firing() - self.excused
            require(not names, f"Prometheus still has the alerts {sorted(names)}")

        await eventually(ask, (Failure,), ALERT_SECONDS)
