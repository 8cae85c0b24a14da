"""Checks that a node serves ten times its memory_bytes of data within that memory.

    memory.py PORT NODE_PID MEMORY_MIB

The values are random, so they cannot be compressed. The program's own code is not counted: the
kernel can drop its pages.
"""
import random
import re
import sys
from pathlib import Path
from typing import List

from resp import Connection, Word

VALUE_BYTES, PIPELINE, READS = 2000, 100, 5000
port, pid, memory_mib = map(int, sys.argv[1:4])
node = Connection(port)
values = 10 * (memory_mib << 20) // VALUE_BYTES
peak_mib = 0


def value(n: int) -> bytes:
    return b'v' + random.Random(n).randbytes(VALUE_BYTES - 1)


def write(n: int) -> List[Word]:
    """Each group of keys has a hundred strings, a hash and a list."""
    group, kind = divmod(n // PIPELINE, 3)
    words: List[List[Word]] = [['SET', f'{group}:{n}'], ['HSET', f'{group}:hash', n],
                               ['RPUSH', f'{group}:list']]
    return [*words[kind], value(n)]


def read(n: int) -> List[Word]:
    group, kind = divmod(n // PIPELINE, 3)
    words: List[List[Word]] = [['GET', f'{group}:{n}'], ['HGET', f'{group}:hash', n],
                               ['LINDEX', f'{group}:list', n % PIPELINE]]
    return words[kind]


def send(commands: List[List[Word]]) -> List[bytes]:
    global peak_mib
    replies = node.pipeline(commands)
    assert all(reply.kind != '-' for reply in replies), str(replies)[:500]
    used_kib = re.findall(r'RssAnon:\s*(\d+)', Path(f'/proc/{pid}/status').read_text())[0]
    peak_mib = max(peak_mib, int(used_kib) >> 10)
    return [reply.value for reply in replies]


for first in range(0, values, PIPELINE):
    send([write(n) for n in range(first, first + PIPELINE)])
for _ in range(READS // PIPELINE):
    wanted = random.sample(range(values), PIPELINE)
    assert send([read(n) for n in wanted]) == [value(n) for n in wanted]
print(f'{10 * memory_mib} MiB of values: at most {peak_mib} MiB of memory, of {memory_mib}')
sys.exit(peak_mib > memory_mib)
