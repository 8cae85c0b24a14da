"""One seed: rounds that fill the disks and free space again, with kills and foreign files.

The checks:

- No node exits, also not at its start after a kill. In the end all regions have all their replicas,
  and SIGTERM stops each node.
- Each read, delete and drop is served, and each put is served or refused with DISK_FULL. A request
  may be repeated for PATIENCE_SECONDS. Only a DEL of more than 4 MiB may ask to be divided.
- Each acknowledged put is there until it is deleted or expires. No acknowledged delete is undone.
- Freed space can be used again: the nodes take half as many bytes as were freed, and refuse them
  for at most PATIENCE_SECONDS in all. Nobody compacts, or removes BALLAST. Tombstones that
  outlast the test are subtracted from what was freed.

A foreign file that is there from the start excuses nothing, unless the rows that remain in the end
do not fit beside it. A visitor is a file that takes every free block for some seconds.
While it is there, puts and deletes may fail in any way and no node is killed, but reads are served
and no node exits. Only a read that must first log an expiry may get DISK_FULL. Once it has gone,
all checks apply again.
"""

import contextlib
import math
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import TypeVar

import flotilla
from disk_draw import MIB, Draw, Round, draw
from disk_nodes import new_nodes, run
from disk_rows import REQUEST_SECONDS, RedisRows, Rows, batch_length
from stores import Process
from waiting import LONG_PATIENCE_SECONDS, PATIENCE_SECONDS, PROGRAM, Failure, require

VISIT_SECONDS, OUTAGE_SECONDS, EXPIRY_SECONDS = 6, 15, 60
# By mode. Until its retention has passed, a tombstone is also in the index of expiries.
KEYS_IN_TOMBSTONE = {"txn": 2, "redis": 2, "eventual": 1}
T = TypeVar("T")


class Seed:
    rows: Rows

    def __init__(self, folder: Path, draw: Draw) -> None:
        self.folder, self.draw, self.random = folder, draw, Random(draw.seed)
        self.began = time.monotonic()
        self.nodes = new_nodes(folder, draw)
        self.endpoint = ",".join(node.address for node in self.nodes)
        self.backup: Process | None = None
        self.drops = self.rows_at_expiry = 0
        self.longest: dict[str, float] = {}  # waits, by what they were for

    def say(self, step: str) -> None:
        print(f"{time.monotonic() - self.began:5.0f} s  {step}; MiB free:",
              *(node.free_mib() for node in self.nodes))

    def command(self, *arguments: object) -> None:
        run(PROGRAM, "-e", self.endpoint, *arguments)

    def watch(self) -> None:
        for node in self.nodes:
            node.watch()

    def waited(self, what: str, seconds: float, error: object) -> None:
        self.longest[what] = max(self.longest.get(what, 0), seconds)
        require(seconds < PATIENCE_SECONDS, f"waited in vain for {what}: {error}")

    def served(self, what: str, request: Callable[[], T],
               passing: type[Exception] = flotilla.Error) -> T:
        began = time.monotonic()
        while True:
            self.watch()
            try:
                return request()
            except (flotilla.Error, passing) as error:
                self.waited(what, time.monotonic() - began, error)
            time.sleep(0.5)

    def check(self, may_write: bool = True) -> set[bytes]:
        """Only the replicas of an eventual namespace may lag."""
        lags = self.draw.mode == "eventual" and self.draw.nodes > 1

        def read() -> set[bytes]:
            try:
                return self.rows.check(may_write)
            except flotilla.Error as error:
                has_expired = min(self.rows.stored.values(), default=math.inf) < time.time()
                if may_write or not has_expired or error.code != "DISK_FULL":
                    raise
                self.rows.check_lasting()
                return set()

        return self.served("a read", read, Failure if lags else flotilla.Error)

    def await_starts(self) -> None:
        for node in self.nodes:
            self.served("a start", lambda: run(PROGRAM, "-e", node.address, "status"), Failure)

    def create_namespace(self) -> None:
        name = f"rows-{self.drops}"

        def create() -> flotilla.Client:
            with contextlib.suppress(flotilla.NotFound):  # else an earlier try has done it
                return flotilla.connect(self.endpoint, namespace=name, timeout=REQUEST_SECONDS)
            self.command("namespace", "create", name, "--mode", *self.draw.mode.split())
            return flotilla.connect(self.endpoint, namespace=name, timeout=REQUEST_SECONDS)

        db = self.served("a new namespace", create, Failure)
        urls = [f"redis://{node.redis}/{self.drops}" for node in self.nodes]
        self.rows = (RedisRows(self.draw, db, self.random, urls) if self.draw.mode == "redis"
                     else Rows(self.draw, db, self.random))

    def start_backup(self) -> None:
        repository, key = self.folder / "repository", self.folder / "backup.key"
        run(PROGRAM, "backup", "init", repository, "--keys", self.folder)
        self.backup = backup = Process(self.folder / "backup.log", "-e", self.endpoint, "backup",
                                       "follow", repository, "--key", key)
        self.served("the first backup", lambda: require(
            "is verified" in backup.log.read_text(), backup.quote_log()), Failure)

    def stall_backup(self, how: signal.Signals) -> None:
        if self.backup and self.draw.backup == "stalls":
            self.backup.child.send_signal(how)

    def suffer(self, mishap: str, request: Callable[[], object]) -> None:
        """`request` is the load that goes on during a visit."""
        some = self.random.sample(self.nodes, self.random.choice([1, len(self.nodes)]))
        self.say(mishap)
        if mishap != "visitor":
            for node in self.nodes if mishap == "kill all" else some[:1]:
                node.kill(OUTAGE_SECONDS if mishap == "outage" else 0)
            return
        self.await_starts()
        end = time.monotonic() + VISIT_SECONDS
        while time.monotonic() < end:
            for node in some:
                node.occupy("visitor")
            self.watch()
            try:
                request()
            except flotilla.Error:
                time.sleep(0.2)
        self.check(may_write=False)
        self.say("the visitor leaves nodes " + " ".join(node.disk.name for node in some))
        for node in some:
            (node.disk / "visitor").unlink()

    def fill(self, owed: int, plan: Round | None) -> None:
        """Writes at least `owed` bytes. With a plan, it goes on until the disks are full."""
        rows, before = self.rows, len(self.rows.stored)
        expiry = time.time() + EXPIRY_SECONDS if plan and plan.frees == "expiry" else 0
        mishap = plan.mishap if plan and plan.when == "filling" else ""
        mishap_at = self.random.random() * (owed or 60 * MIB)
        refused_s = insisted_s = 0.0

        def put() -> None:
            rows.put(expiry if time.time() < expiry - 5 else math.inf)
            if time.time() < expiry:
                self.rows_at_expiry = len(rows.stored)

        def refusal() -> flotilla.Error | None:
            try:
                put()
            except flotilla.Error as error:
                if error.code != "DISK_FULL":
                    raise
                return error
            return None

        while insisted_s < self.draw.insists_s:
            written = (len(rows.stored) - before) * rows.row_bytes
            if written >= owed and not plan:
                break
            if mishap and (written >= mishap_at or insisted_s):
                self.suffer(mishap, put)
                mishap = ""
            began = time.monotonic()
            if not (error := self.served("an answer to a put", refusal)):
                insisted_s = 0
                continue
            time.sleep(0.3)
            if written >= owed:
                insisted_s += time.monotonic() - began
            else:
                refused_s += time.monotonic() - began
                self.waited("freed space", refused_s,
                            f"{written // MIB} of {owed // MIB} MiB were taken: {error}")
        require(rows.stored or not plan, "the empty disk is full: no put was accepted")
        self.say(f"{len(rows.stored)} rows, {len(rows.stored) * rows.row_bytes // MIB} MiB")

    def delete(self, plan: Round) -> None:
        keys, as_range = sorted(self.rows.stored), plan.frees != "every second key"
        if plan.frees != "all keys":
            keys = keys[:len(keys) * 2 // 3 + 1] if as_range else keys[::2]
        step = len(keys) // 4 + 1 if as_range else batch_length(self.draw.key_bytes)
        parts = [keys[start:start + step] for start in range(0, len(keys), step)]
        unlucky = self.random.choice(parts) if plan.when == "freeing" else None
        for part in parts:
            def request() -> None:
                self.rows.delete(part, as_range)

            if part is unlucky:
                self.suffer(plan.mishap, request)
            self.served("a delete", request)

    def expire(self) -> None:
        stored = self.rows.stored
        expiring = {key for key in stored if stored[key] < math.inf}
        time.sleep(max(0, max(map(stored.__getitem__, expiring), default=0) + 1 - time.time()))
        self.served("expiry", lambda: require(self.check() == expiring, "keys remain"), Failure)
        for key in expiring:
            del stored[key]

    def drop(self) -> None:
        def request() -> None:
            with contextlib.suppress(flotilla.NotFound):  # an earlier try has done it
                self.rows.db.drop_namespace(f"rows-{self.drops}")

        self.served("a drop", request)
        self.rows.db.close()
        self.drops += 1
        self.create_namespace()

    def free(self, plan: Round) -> int:
        """Returns the bytes that were freed."""
        # A slow fill has already used some of the space of its expired rows.
        before = self.rows_at_expiry if plan.frees == "expiry" else len(self.rows.stored)
        if plan.frees in ("expiry", "drop"):
            self.expire() if plan.frees == "expiry" else self.drop()
            if plan.when == "freeing":
                self.suffer(plan.mishap, lambda: time.sleep(0.2))
        else:
            self.delete(plan)
        kept_keys = 0 if plan.frees == "drop" else KEYS_IN_TOMBSTONE.get(self.draw.mode, 0)
        freed = max(0, before - len(self.rows.stored)) * max(
            0, self.rows.row_bytes - kept_keys * self.draw.key_bytes)
        self.say(f"{plan.frees}: {freed // MIB} MiB are freed")
        return freed

    def run(self) -> None:
        self.create_namespace()
        for _ in range(self.draw.small_rows // 1000):
            self.served("small rows", lambda: self.rows.put_small(1000))
        if self.draw.backup:
            self.start_backup()
        freed = 0
        for plan in self.draw.rounds:
            self.stall_backup(signal.SIGSTOP)
            self.fill(freed // 2, plan)
            self.stall_backup(signal.SIGCONT)
            if plan.when == "full":
                self.suffer(plan.mishap, self.rows.put)
            self.check()
            freed = self.free(plan)
        self.fill(freed // 2, None)
        if freed // 2 < 3 * self.draw.uneven_mib * MIB:  # the rows do not fit on the smallest disk
            for node in self.nodes:
                (node.disk / "foreign").unlink()
        self.served("healthy regions", lambda: self.command("region", "check"), Failure)
        self.check()
        self.await_starts()
        for node in self.nodes:
            node.process.child.terminate()
        for node in self.nodes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                node.process.child.wait(PATIENCE_SECONDS)
            code = node.process.child.returncode
            require(code == 0, f"a stop has failed: node {node.disk.name}, exit code {code}")

    def kill(self) -> None:
        for process in [self.backup, *(getattr(node, "process", None) for node in self.nodes)]:
            if process:
                process.kill()


def main(folder: str, number: str, *settings: str) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("FAILED: the seed does not end: gave up"))
    signal.alarm(LONG_PATIENCE_SECONDS)
    drawn = draw(int(number), list(settings))
    print(drawn)
    seed = Seed(Path(folder), drawn)
    try:
        seed.run()
    except Failure as failure:
        seed.say("the end")
        print(f"FAILED: {failure}", *(node.report() for node in seed.nodes), sep="\n")
        sys.exit(1)
    finally:
        seed.kill()
    waits = [f"{time:.0f} s for {what}" for what, time in seed.longest.items() if time >= 5]
    print("waited", ", ".join(waits) or "for nothing")


if __name__ == "__main__":
    main(*sys.argv[1:])
