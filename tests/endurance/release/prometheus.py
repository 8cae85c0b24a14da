"""A real Prometheus with the shipped alerting rules."""

import asyncio
import contextlib
import fnmatch
import json
import os
import re
import urllib.request
from collections.abc import Iterable
from pathlib import Path

from release.hosts import Site
from stores import Process, free_address
from waiting import Failure, eventually, require

RULES = os.environ["FLOTILLA_ALERTS"]
ALERT_SECONDS = 900  # rules look back five minutes, and some then wait five more


def describe(labels: dict[str, str]) -> str:
    place = labels.get("instance", labels["job"]).removeprefix("flotilla-").partition(":")[0]
    return f"{labels['alertname'].removeprefix('Flotilla')}@{place}"


def matching(alerts: set[str], patterns: Iterable[str]) -> set[str]:
    return {alert for pattern in patterns for alert in fnmatch.filter(alerts, pattern)}


class Prometheus:
    def __init__(self, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.folder, self.cleanup, self.address = folder, cleanup, free_address()
        self.sites: list[Site] = []
        self.seen = set[str]()
        self.excused = set[str]()  # patterns of alerts whose cause still exists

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

    async def alerts(self, *states: str) -> set[str]:
        """Each is like NotReady@10.0.0.2, or has its site's name if it is about a whole cluster."""
        def ask() -> set[str]:
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with direct.open(f"http://{self.address}/api/v1/alerts", timeout=60) as response:
                return {describe(alert["labels"]) for alert in json.load(response)["data"]["alerts"]
                        if alert["state"] in states}

        return await eventually(lambda: asyncio.to_thread(ask), (OSError,))

    async def unexcused(self, *states: str) -> set[str]:
        alerts = await self.alerts(*states)
        return alerts - matching(alerts, self.excused)

    async def until_firing(self, *patterns: str, seconds: float = ALERT_SECONDS) -> None:
        async def ask() -> None:
            found = matching(await self.alerts("firing"), patterns)
            require(found, f"Prometheus has no alert {' or '.join(patterns)}")
            self.seen |= found

        await eventually(ask, (Failure,), seconds)

    async def until_silent(self, *states: str) -> None:
        """An alert that stays fails only one part."""
        async def ask() -> None:
            alerts = await self.unexcused(*states)
            require(not alerts, f"Prometheus still has the alerts {sorted(alerts)}")

        try:
            await eventually(ask, (Failure,), ALERT_SECONDS)
        except Failure:
            self.excused |= {re.sub("@.*", "@*", each) for each in await self.unexcused(*states)}
            raise
