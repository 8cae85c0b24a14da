"""Prints a node's mean CPU time for a read of 40 rows: at first, and after many rows have ended.

    deleted_load.py PART PID REDIS_PORT ENDED

Before each read, 100 rows with random keys begin, and the oldest 100 end.
"""

import random
import socket
import sys
import time

import flotilla

LIVE, BETWEEN_READS, GOAL = 40, 100, 3


class Redis:
    def __init__(self, port: int, is_hash: bool) -> None:
        self.stream = socket.create_connection(("127.0.0.1", port)).makefile("rwb")
        self.is_hash = is_hash

    def reply(self) -> int:
        """Returns the number of strings in it."""
        line = self.stream.readline()
        assert line[:1] != b"-", line
        if line[:1] == b"*":
            return sum(self.reply() for _ in range(int(line[1:])))
        return int(line[:1] == b"$" and self.stream.readline() != b"")

    def send(self, command: str) -> int:
        self.stream.write(command.encode() + b"\r\n")
        self.stream.flush()
        return self.reply()

    def write(self, new: list[int], old: list[int]) -> None:
        self.send(("HSET h" if self.is_hash else "MSET") + "".join(f" s:{n} v" for n in new))
        self.send(("HDEL h" if self.is_hash else "DEL") + "".join(f" s:{n}" for n in old))

    def read(self) -> int:
        return self.send("HGETALL h") // 2 if self.is_hash else self.send("SCAN 0 COUNT 100") - 1


class Table:
    def __init__(self) -> None:
        self.db = flotilla.connect(namespace="app")

    def write(self, new: list[int], old: list[int]) -> None:
        self.db.call("table_turnover", new, [])
        self.db.call("table_turnover", [], old)

    def read(self) -> int:
        return int(self.db.call("table_open_orders"))


class Plain:
    def __init__(self, mode: str) -> None:
        self.db = flotilla.connect().create_namespace("plain", mode=mode)

    def write(self, new: list[int], old: list[int]) -> None:
        batch = self.db.batch()
        for n in new:
            batch.put(f"s:{n}", "v")
        batch.commit()
        for n in old:
            batch.delete(f"s:{n}")
        batch.commit()

    def read(self) -> int:
        return len(list(self.db.scan()))


def main(part: str, pid: int, port: int, ended: int) -> None:
    load: Redis | Table | Plain = (Redis(port, part == "HGETALL") if part in ("SCAN", "HGETALL")
                                   else Table() if part == "table" else Plain(part))
    node_clock = ~pid << 3 | 2  # as clock_getcpuclockid() makes it
    draw = random.Random(1)
    live: list[int] = []

    def turn_over(count: int) -> None:
        live.extend(draw.getrandbits(48) for _ in range(count))
        load.write(live[-count:], live[:-LIVE])
        del live[:-LIVE]

    def mean_us(reads: int) -> float:
        seconds = 0.0
        for _ in range(reads):
            turn_over(BETWEEN_READS)
            began = time.clock_gettime(node_clock)
            assert load.read() == LIVE
            seconds += time.clock_gettime(node_clock) - began
        return seconds / reads * 1e6

    mean_us(1)  # loads the code
    fresh = mean_us(5)
    for _ in range(ended // 500):
        turn_over(500)
    first, later = mean_us(1), mean_us(200)
    print(f"{part:8} fresh {fresh:5.0f} µs, then once {first:7.0f}, later {later:6.0f}"
          f" = {later / fresh:5.2f}   goal {GOAL}: {'met' if later <= GOAL * fresh else 'MISSED'}")


main(sys.argv[1], *map(int, sys.argv[2:]))
