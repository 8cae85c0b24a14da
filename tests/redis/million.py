"""Checks that a push and a pop cost a huge collection at most twice as much as a small one, and
that deleting it holds nobody up.

    million.py PROGRAM PORT NODE_PID ELEMENTS

The cost is the node's CPU time, so other programs on the machine matter little.
"""
import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Callable, Dict, List, NamedTuple

from resp import Connection, Word

SMALL, BATCH, PIPELINE = 100, 1000, 16
ROUNDS, PAIRS = 5, 4000  # a round has so many pushes and pops
STALL_S, PROBES = 1.0, 50


class Queue(NamedTuple):
    push: Callable[[str, range], List[Word]]
    pop: str
    length: str
    share: float = 1  # of ELEMENTS


def zadd(key: str, numbers: range) -> List[Word]:
    return ['ZADD', key, *[word for n in numbers for word in (str(n), f'job:{n}')]]


QUEUES = {
    'list': Queue(lambda key, ns: ['RPUSH', key, *[f'job:{n}' for n in ns]], 'LPOP', 'LLEN'),
    'sorted set': Queue(zadd, 'ZPOPMIN', 'ZCARD'),
    'set': Queue(lambda key, ns: ['SADD', key, *[f'job:{n}' for n in ns]], 'SPOP', 'SCARD', 0.2),
}
port, pid, elements = map(int, sys.argv[2:5])
node = Connection(port)
pushed: Dict[str, int] = {}


def cpu_seconds() -> float:
    fields = Path(f'/proc/{pid}/stat').read_text().rpartition(')')[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf('SC_CLK_TCK')


def push(queue: Queue, key: str, count: int) -> List[Word]:
    first = pushed.get(key, 0)
    pushed[key] = first + count
    return queue.push(key, range(first, first + count))


def send(commands: List[List[Word]]) -> None:
    for reply in node.pipeline(commands):
        assert reply.kind != '-' and reply.value, reply


def cost_us(queue: Queue, key: str) -> float:
    """Of one push or pop."""
    pop: List[Word] = [queue.pop, key]
    before = cpu_seconds()
    for _ in range(2 * PAIRS // PIPELINE):
        send([pop if i % 2 else push(queue, key, 1) for i in range(PIPELINE)])
    return (cpu_seconds() - before) * 1e6 / (2 * PAIRS)


def calls() -> int:
    """Counts those of timers too."""
    status = subprocess.check_output([sys.argv[1], '-n', 'db', 'app', 'status', '-o', 'json'])
    return sum(each['calls'] for each in json.loads(status)['procedures'])


def longest_wait_s(key: str) -> float:
    """Deletes the key, and writes its neighbour until the timer has removed the rows. The node need
    not be idle then: it may be sweeping the tombstones of an earlier key."""
    longest, command = 0.0, ['DEL', key]
    while True:
        before = calls()
        for _ in range(PROBES):
            began = time.monotonic()
            send([list(command)])
            longest, command = max(longest, time.monotonic() - began), ['INCR', key + '!']
            time.sleep(0.02)
        if calls() - before <= PROBES:
            return longest


failures = 0
for name, queue in QUEUES.items():
    small, huge = f'small {name}', f'huge {name}'
    size = int(elements * queue.share) // BATCH * BATCH
    send([push(queue, small, SMALL)])
    for _ in range(size // BATCH):
        send([push(queue, huge, BATCH)])
    # Both take turns, so both pay alike for the compactions that the filling has caused.
    costs = [(cost_us(queue, small), cost_us(queue, huge)) for _ in range(ROUNDS)]
    small_us, huge_us = (sorted(column)[ROUNDS // 2] for column in zip(*costs))
    assert int(node.call(queue.length, huge).value) == size
    wait_s = longest_wait_s(huge)
    holds = huge_us <= 2 * small_us and wait_s < STALL_S
    failures += not holds
    print(f'{name}: {small_us:.0f} us with {SMALL} elements, {huge_us:.0f} us with {size};',
          f'the longest wait during its deletion {wait_s * 1000:.0f} ms', '' if holds else 'FAILED',
          flush=True)
sys.exit(failures)
