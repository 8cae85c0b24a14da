"""What a seed decides. Cheap draws are the most likely, so that many seeds fit into an hour."""

import ast
from random import Random
from typing import NamedTuple, TypeVar

MIB = 1 << 20
T = TypeVar("T")


class Round(NamedTuple):
    """Fills the disks, and then frees space."""

    frees: str  # "every second key", "a range", "all keys", "expiry" or "drop"
    mishap: str = ""  # "kill", "kill all", "outage" of one node, or a "visitor" file
    when: str = ""  # "filling", "full" or "freeing"


class Draw(NamedTuple):
    seed: int
    nodes: int
    disk_mib: int
    foreign_mib: int  # a file that is on each disk from the start
    uneven_mib: int  # each further node has that much more of it
    storage: str  # options of the config; empty: the defaults
    mode: str  # with further options of `namespace create`
    key_bytes: int
    value_bytes: int
    ascending: bool  # else keys come in random order
    backup: str  # "", "follows", or "stalls" while the disks fill
    insists_s: int  # how long the writer goes on after DISK_FULL
    rounds: list[Round]
    small_rows: int  # lie among the others, so that the engine's mean size of a row misleads


def draw(seed: int, settings: list[str]) -> Draw:
    """`settings` replace fields, each as NAME=VALUE."""
    random = Random(seed)

    def pick(weights: dict[T, int]) -> T:
        return random.choices(list(weights), list(weights.values()))[0]

    nodes = pick({1: 4, 3: 1})
    segment_mib = pick({0: 14 if nodes == 1 else 4, 1: 1, 4: 4, 16: 2, 32: 1})  # 0: the default
    storage = f"segment_bytes = '{segment_mib}MiB'" if segment_mib else ""
    if storage:
        storage += pick({"": 4, ", memtable_bytes = '8MiB'": 1, ", disk_reserve_percent = 1": 1})

    log_mib = 3 * (segment_mib or 64)
    room_mib = max(200, log_mib + 100) + random.randrange(
        pick({60: 30, 250: 5, 1700: 1}) if nodes == 1 else 40)
    disk_mib = pick({room_mib: 3, random.randint(room_mib, 2000): 1})
    foreign_mib = (disk_mib - room_mib) * 9 // 10  # the reserve grows with the disk

    rows = pick({1000: 5, 10_000: 8, 60_000: 5, 200_000: 2, 1_000_000: 1}) // nodes
    row_bytes = min(max(100, (room_mib - log_mib) * MIB // rows), 980_000)  # the limit of txn
    key_bytes = min(pick({16: 2, 44: 2, 200: 1, 1000: 2, 3900: 2}), row_bytes * 2 // 3)
    mode = pick({"strong": 9, "txn --retention 5s": 5, "txn": 2, "redis": 3, "hash": 2,
                 "eventual": 1})

    def draw_round(is_first: bool) -> Round:
        frees = pick({"every second key": 4, "a range": 2, "all keys": 2, "drop": 2,
                      "expiry": 10 * (is_first and mode.startswith(("txn", "redis")))})
        mishap = pick({"": 4, "kill": 2, "visitor": 3, "kill all": nodes - 1, "outage": nodes - 1})
        return Round(frees, mishap, mishap and random.choice(["filling", "full", "freeing"]))

    drawn = Draw(
        seed, nodes, disk_mib, foreign_mib, pick({0: 2, 15: 1}) if nodes > 1 else 0, storage, mode,
        key_bytes, row_bytes - key_bytes, pick({False: 3, True: 1}),
        pick({"": 8, "follows": 1, "stalls": 1}), pick({2: 2, 5: 1, 12: 1}),
        [draw_round(number == 0) for number in range(pick({1: 3, 2: 5, 3: 1}))],
        pick({0: 7, 200_000: int(row_bytes > 30_000 and mode != "redis")}))
    if row_bytes <= 4000 and pick({False: 3, True: 1}):  # a delete frees next to nothing at first
        drawn = drawn._replace(key_bytes=row_bytes * 9 // 10, value_bytes=row_bytes // 10)
    for name, _, value in (setting.partition("=") for setting in settings):
        is_text = isinstance(getattr(drawn, name), str)
        drawn = drawn._replace(**{name: ast.literal_eval(repr(value) if is_text else value)})
    return drawn._replace(rounds=[Round(*fields) for fields in drawn.rounds])
