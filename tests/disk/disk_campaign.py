"""Runs seeds side by side, and counts their failures by kind."""

import argparse
import os
import re
import resource
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from disk_draw import draw


def seeds_of(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


class Campaign:
    def __init__(self, settings: list[str], keeps_logs: bool) -> None:
        self.settings, self.keeps_logs = settings, keeps_logs
        self.children: list[subprocess.Popen[str]] = []
        self.is_interrupted = False
        self.failures: dict[str, list[int]] = {}

    def run(self, seed: int) -> None:
        """The seed's mounts and loop devices end with its mount namespace."""
        began = time.monotonic()
        with tempfile.TemporaryDirectory(prefix=f"flotilla-disk-{seed}-") as folder:
            child = subprocess.Popen(
                ["tests/isolated.sh", sys.executable, "-u", "tests/disk/disk_seed.py", folder,
                 str(seed), *self.settings],
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            self.children.append(child)
            output = child.communicate()[0]
            if self.keeps_logs:
                kept = Path(f"build/disk/{seed}")
                kept.mkdir(parents=True, exist_ok=True)
                (kept / "steps").write_text(output)
                for log in Path(folder).glob("*.log"):
                    (kept / log.name).write_bytes(log.read_bytes())
        if child.returncode == 0:
            print(f"seed {seed}: passed in {time.monotonic() - began:.0f} s;",
                  "; ".join(output.splitlines()[-2:]))
        elif not self.is_interrupted:
            kind = re.search(r"^FAILED: ([^:]+)", output, re.M)
            self.failures.setdefault(kind[1] if kind else "the test has broken", []).append(seed)
            again = shlex.join([f"FLOTILLA={os.environ['FLOTILLA']}", "tests/disk/run.sh",
                                str(seed), *(f"--set={setting}" for setting in self.settings)])
            print(f"seed {seed}: {output}to repeat it: {again}\n")


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/disk/run.sh")
    parser.add_argument("seeds", type=seeds_of, nargs="+", metavar="SEED|FIRST-LAST")
    parser.add_argument("--jobs", type=int, default=1, help="seeds that run side by side")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE",
                        help="replace a part of each draw, such as nodes=3")
    parser.add_argument("--logs", action="store_true", help="keep the logs in build/disk/SEED")
    parser.add_argument("--list", action="store_true", help="only print the draws")
    options = parser.parse_args()
    seeds = [seed for some in options.seeds for seed in some]
    draws = [draw(seed, options.set) for seed in seeds]
    if options.list:
        print(*draws, sep="\n")
        return

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    campaign = Campaign(options.set, options.logs)
    with ThreadPoolExecutor(options.jobs) as pool:
        try:
            list(pool.map(campaign.run, seeds))
        except KeyboardInterrupt:
            campaign.is_interrupted = True
            pool.shutdown(wait=False, cancel_futures=True)
            for child in campaign.children:
                child.terminate()
            sys.exit(130)
    failed = sum(map(len, campaign.failures.values()))
    cpu = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    print(f"{len(seeds) - failed} of {len(seeds)} seeds have passed, with {cpu:.0f} s of CPU time")
    for kind, some in campaign.failures.items():
        print(f"{kind}:", *sorted(some))
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
