"""Scenarios on three continents: README.md. Each yields what is wrong."""
import functools
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from network import ABROAD, EUROPE, NEAR_MS
from operations import DISTANT, Attempt, attempt, front_doors, least_ms, library, repeating
from world import World, until, world

SUN = Path("examples/placement/rules/follow_the_sun.lua")
CUT_SECONDS = float(os.environ.get("CUT_SECONDS", 600))


def failures(attempts: dict[str, list[Attempt]],
             counts: Callable[[str, Attempt], bool]) -> Iterator[str]:
    for name, tries in attempts.items():
        counted = [a for a in tries if counts(name, a)]
        failed = [a for a in counted if a.error]
        print(f"  {name:36} {sum(not a.error for a in tries)} of {len(tries)}")
        if failed:
            yield f"{name} has failed {len(failed)} of {len(counted)} times: {failed[-1].error}"


def trips(w: World) -> Iterator[str]:
    """The difference of the times at 300 and at 100 ms tells the wide round trips."""
    for name, operation in (library(w) | front_doors(w)).items():
        times = []
        for round_trip_ms in (100, 300):
            w.net.set_links(round_trip_ms)
            times.append(least_ms(operation))
        print(f"  {name:36} {max(0, round((times[1] - times[0]) / 100)) / 2} wide round trips")
    yield from ()


def cut(w: World) -> Iterator[str]:
    """An operation may fail only while a node restarts to which it is connected."""
    at_ams = front_doors(w, "ams")
    operations = library(w) | at_ams
    for operation in operations.values():
        attempt(operation)
    w.net.cut(EUROPE, ABROAD)
    restarts = []
    with repeating(operations, pause=2) as attempts:
        for node in ("fra", "ams", "par"):
            time.sleep(CUT_SECONDS / 4)
            began = time.monotonic()
            w.kill(node)
            w.start(node)
            restarts.append((node, began, time.monotonic()))
        time.sleep(CUT_SECONDS / 4)
    yield from failures(attempts, lambda name, a: name not in DISTANT and not any(
        a.began < ended and began < a.ended for node, began, ended in restarts
        if node == "ams" or name not in at_ams))


def broken(w: World) -> Iterator[str]:
    """Operations may fail in the first half of each cut, while it is being noticed."""
    for these, those, one_way in (
            (["fra"], ["par"], False), (["fra"], ["ams", "par"], False),
            (["fra"], ["ams", "par", "client", *ABROAD], True), (["client"], ["fra"], False),
            (["fra"], ABROAD, False)):
        w.await_leaders()
        operations = library(w) | front_doors(w, "par")
        print(f"{these} is cut from {those}", "in one direction" * one_way)
        w.net.cut(these, those, one_way)
        noticed = time.monotonic() + 20
        with repeating(operations, pause=1) as attempts:
            time.sleep(40)
        yield from failures(attempts, lambda name, a: name not in DISTANT and a.began > noticed)
        w.net.set_links()


def write_without_elections(w: World, writers: int, size: int) -> Iterator[str]:
    """The keys have a voter on each continent."""
    known = w.leader_changes()
    before, value = w.elections(), os.urandom(size)
    with w.connect(timeout=60) as db, repeating(
            {f"world/{i}": functools.partial(db.put, f"world/{i}", value) for i in range(writers)},
            pause=0) as attempts:
        time.sleep(45)
    done = sum(not a.error for tries in attempts.values() for a in tries)
    elections = w.elections() - before
    print(f"  {done} writes of {size} bytes, {elections:.0f} elections")
    if elections > 0 or done == 0:
        print(*sorted(w.leader_changes() - known), sep="\n")
        yield f"{elections:.0f} elections, and {done} writes"


def lossy(w: World) -> Iterator[str]:
    w.pause_policies()
    w.net.set_links(jitter_ms=20, loss=0.01)
    yield from write_without_elections(w, 8, 256 << 10)


def slow(w: World) -> Iterator[str]:
    """A replica of the region is copied over a slow link while it is written."""
    w.net.set_links(NEAR_MS)
    w.pause_policies()
    with w.connect(timeout=60) as db:
        for i in range(128):
            db.put(f"world/filler/{i}", os.urandom(128 << 10))
    w.net.set_links(bytes_per_s=1000000)
    w.cli("region", "move", w.region("world/")["id"], w.ids["sin"], w.ids["iad"], "--force")
    yield from write_without_elections(w, 100, 64 << 10)
    until("the end of the move", lambda: not w.holds("sin", "world/"))


def sun(w: World) -> Iterator[str]:
    """Callers move. Their leader follows, and takes the times that a preview has predicted."""
    w.write("policy/rules/sun.lua", SUN.read_text())
    w.cli("policy", "push", "policy", "--yes", "--no-preview")
    for name, value in (("pd.cooldown_ms", 15000), ("prefer.lasting_ms", 3000)):
        w.cli("policy", "set", name, value, "--no-preview")
    clients = {}
    for zone in ("sin", "fra", "nyc"):
        with w.net.on(zone):
            clients[zone] = w.connect(zone, zone=zone)
    for zone, area in (("sin", ["sin"]), ("fra", ["fra", "ams", "par"])):
        with repeating({"get": functools.partial(clients[zone].get, "cart/1")}, pause=0.05):
            until(f"a leader near {zone}", lambda: any(w.leads(node, "cart/1") for node in area))
            print(f"  the leader has followed the callers to {zone}")
            yield from compare_with_preview(w, {z: (db.get, db.put) for z, db in clients.items()})


def compare_with_preview(
        w: World, clients: dict[str, tuple[Callable[..., object], Callable[..., object]]],
) -> Iterator[str]:
    """Within a zone a preview predicts 0, so a few milliseconds are allowed besides a fifth."""
    w.cli("policy", "pause", "--for", "10m")
    until("the end of moves", lambda: "to" not in w.region("cart/1"))
    for row in w.json("policy", "preview")["latencies"]:
        if row["scope"] == "rule sun" and row["zone"] in clients:
            get, put = clients[row["zone"]]
            for what, ms in (("read_ms", least_ms(lambda: get("cart/1"))),
                             ("write_ms", least_ms(lambda: put("cart/1", "x")))):
                text = f"{what} from {row['zone']}: {ms:.1f}, predicted {row['before'][what]:.1f}"
                print("  " + text)
                if abs(row["before"][what] - ms) > max(0.2 * ms, 5):
                    yield text
            del clients[row["zone"]]
    if clients:
        yield f"the preview has no latencies for {list(clients)}"
    w.cli("policy", "resume")


def main(names: list[str]) -> int:
    scenarios = {f.__name__: f for f in (trips, cut, broken, lossy, slow, sun)}
    if not names or not set(names) <= set(scenarios):
        sys.exit(f"usage: run.sh {'|'.join(scenarios)}...")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    problems = []
    for name in names:
        print(name)
        with world() as w:
            problems += [f"FAILED: {name}: {problem}" for problem in scenarios[name](w)]
    print("\n".join(problems) or "ok")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
