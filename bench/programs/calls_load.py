"""The loads of calls.sh, which describes the regions. All go to the node that leads their home.

    calls_load.py PART REPS SCALE 'PORT PID...'...      a cluster; for `split`, one for each size
"""
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import List, NamedTuple, Tuple

from resp import Connection, Word

WHOLE, PARTS = 0, 1  # databases
MEMORY_MIB, MARGIN_MIB = 512, 100  # the default memory_bytes, and what a node may need beyond it
CALM_MS = 10  # of CPU time, which idle nodes stay below in 0.2 s

# Each row names the next one. The first is near the home, and the others are after "m".
CHAIN = '''local key, count = KEYS[1], 0
while key ~= 'end' do
  local next_key = redis.call('GET', key)
  redis.call('DEL', key)
  key, count = next_key, count + 1
end
return count'''
# Writes ARGV[1] rows with ARGV[2] bytes each. Every other one is after "m".
WRITE = '''local value = ('x'):rep(ARGV[2])
for i = 1, ARGV[1] do redis.call('SET', KEYS[2 - i % 2] .. i, value) end
return tonumber(ARGV[1])'''
READ = '''local count = 0
for first = 0, ARGV[1] - 1, 1000 do
  for _, key in ipairs(KEYS) do count = count + #redis.call('LRANGE', key, first, first + 999) end
end
return count'''


class Cluster(NamedTuple):
    port: int
    pids: List[int]


part, reps, scale = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
clusters = [Cluster(port, pids) for port, *pids in (map(int, arg.split()) for arg in sys.argv[4:])]


def connect(database: int, cluster: Cluster = clusters[0]) -> Connection:
    connection = Connection(cluster.port)
    connection.socket.settimeout(600)
    connection.call('SELECT', database)
    return connection


def expect(connection: Connection, expected: object, *command: Word) -> None:
    reply = connection.call(*command)
    if reply.value != str(expected).encode():
        sys.exit(f'calls_load.py: {command[0]!s} gives {reply.value!r:.300}, not {expected}')


def cpu_ms(cluster: Cluster) -> float:
    """Of all threads of all nodes. /proc/PID/stat counts only in steps of 10 ms."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in cluster.pids) * 1000


def verdict(value: float, goal: float) -> str:
    return f'at most {goal:g}: {"met" if value <= goal else "MISSED"}'


# ---- split ----

def calm_cpu_ms(cluster: Cluster) -> float:
    """Waits until the nodes have nothing left to do: followers apply, and locks are finished,
    after the reply."""
    for _ in range(300):
        before = cpu_ms(cluster)
        time.sleep(0.2)
        if cpu_ms(cluster) - before < CALM_MS:
            return before
    sys.exit('calls_load.py: the nodes are still busy a minute after the last call')


def chain_cpu_ms(cluster: Cluster, database: int, name: str, rows: int, calls: int) -> float:
    """Returns the CPU time of one call. Its rows are in no order."""
    connection = connect(database, cluster)
    for call in range(calls):
        keys = [f'chain:{name}:{call}']
        keys += [f'row:{name}:{call}:{i * 7919 % 100003}' for i in range(1, rows)] + ['end']
        for at in range(0, rows, 1000):
            links = zip(keys[at:at + 1000], keys[at + 1:])
            expect(connection, 'OK', 'MSET', *(word for link in links for word in link))
    calm_cpu_ms(cluster)
    before = cpu_ms(cluster)
    for call in range(calls):
        expect(connection, rows, 'EVAL', CHAIN, 1, f'chain:{name}:{call}')
    return (calm_cpu_ms(cluster) - before) / calls


def split_part() -> None:
    sizes = [max(int(rows * scale), 2) for rows in (100, 1000, 10000)]
    medians: List[List[float]] = []
    print('dependent reads and deletes: CPU ms of a call in one region, and after a split')
    # A row costs more as a store grows, and a compaction rewrites what earlier calls have written.
    # So each size has its own cluster, and all get the same number of rows. They take turns,
    # because a machine's speed drifts.
    rounds = [[[chain_cpu_ms(cluster, database, str(rep), rows, 3 * sizes[-1] // rows)
                for database in (WHOLE, PARTS)] for rows, cluster in zip(sizes, clusters)]
              for rep in range(reps)]
    for rows, runs in zip(sizes, zip(*rounds)):
        whole, parts = (median(column) for column in zip(*runs))
        print(f'{rows:>8} rows {whole:9.2f} {parts:9.2f}   ratio {parts / whole:5.2f}, '
              f'{verdict(parts / whole, 4)}', flush=True)
        medians.append([whole, parts])
    for rows, fewer, more in zip(sizes[1:], medians, medians[1:]):
        whole, parts = (b / a for a, b in zip(fewer, more))
        print(f'{rows:>8} rows over a tenth of them {whole:6.2f} {parts:6.2f}   '
              f'{verdict(max(whole, parts), 12)}')


# ---- wait ----

def longest_wait(database: int, rep: int, rows: int) -> Tuple[float, float, float]:
    """Returns the longest wait of a write over the time of the call, and both in seconds. The
    writes go on for as long again after the reply, because locks are finished then."""
    writer, caller = connect(database), connect(database)

    def call() -> float:
        began = time.monotonic()
        expect(caller, rows, 'EVAL', WRITE, 2, f'large:{rep}:', f'row:{rep}:', rows, 16)
        took = time.monotonic() - began
        time.sleep(took)
        return took

    expect(writer, 'OK', 'SET', 'beside', 1)
    longest = 0.0
    with ThreadPoolExecutor() as pool:
        running = pool.submit(call)
        while not running.done():
            for key in 'beside', 'other':  # in both regions
                began = time.monotonic()
                expect(writer, 'OK', 'SET', key, 1)
                longest = max(longest, time.monotonic() - began)
    return longest / running.result(), longest, running.result()


def wait_part() -> None:
    rows = int(100000 * scale)
    print(f'the longest wait of a write to another key, beside a call that writes {rows} rows')
    for name, database in ('one region', WHOLE), ('two regions', PARTS):
        ratio, wait, took = sorted(longest_wait(database, r, rows) for r in range(reps))[reps // 2]
        print(f'{name:>12} {wait * 1000:7.0f} ms of {took * 1000:7.0f} ms   ratio {ratio:5.3f}, '
              f'{verdict(ratio, 0.1)}', flush=True)


# ---- memory ----

def peak_mib() -> float:
    texts = (Path(f'/proc/{pid}/status').read_text() for pid in clusters[0].pids)
    return max(int(re.findall(r'VmHWM:\s*(\d+)', text)[0]) for text in texts) / 1024


def twenty_at_once(name: str, result: int, script: str, keys: str, *arguments: int) -> None:
    """`keys` may have the number of the call."""
    def call(number: int) -> None:
        expect(connect(PARTS), result, 'EVAL', script, 2, *keys.format(number).split(), *arguments)

    for pid in clusters[0].pids:
        Path(f'/proc/{pid}/clear_refs').write_text('5')  # resets the peak
    began = time.monotonic()
    with ThreadPoolExecutor(20) as pool:
        list(pool.map(call, range(20)))
    peak = peak_mib()
    print(f'{name:>22} {time.monotonic() - began:6.1f} s {peak:6.0f} MiB, '
          f'{verdict(peak, MEMORY_MIB + MARGIN_MIB)}', flush=True)


def memory_part() -> None:
    written, read = int(100000 * scale), int(500 * scale) // 2 * 1000
    print('twenty calls over two regions at once: all succeed; time, and the peak RSS of a node')
    twenty_at_once(f'{written} rows written', written, WRITE, 'a{0}: x{0}:', written, 16)
    twenty_at_once(f'{14 * scale:g} MiB written', 28, WRITE, 'b{0}: y{0}:', 28, int(scale * 2**19))
    connection = connect(PARTS)
    for key in 'c', 'z':
        for length in range(1000, read + 1, 1000):
            expect(connection, length, 'RPUSH', key, *range(1000))
        expect(connection, 999, 'RPOP', key)  # its head is a row too
    twenty_at_once(f'{2 * read} rows read', 2 * read - 2, READ, 'c z', read)


{'split': split_part, 'wait': wait_part, 'memory': memory_part}[part]()
