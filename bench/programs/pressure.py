"""Samples the machine and its nodes for background.sh, which explains the figures.

usage: pressure.py PHASES PID=HTTP_ADDRESS...

The last line of the file PHASES names the present phase, or is "end".
Prints a line at once, and one after each phase.
"""
import http.client
import re
import sys
import time
from pathlib import Path

Sample = dict[str, list[float]]
METRIC = re.compile(r'\nflotilla_(log_sync_seconds_(?:sum|count)|background_\w+) (\S+)')


def sample(nodes: list[str]) -> Sample:
    ticks = [float(n) for n in Path('/proc/stat').read_text().split()[1:9]]
    result: Sample = {'time': [time.monotonic()], 'ticks': ticks, 'waited_ns': []}
    for node in nodes:
        pid, address = node.split('=')
        result['waited_ns'].append(float(Path(f'/proc/{pid}/schedstat').read_text().split()[1]))
        connection = http.client.HTTPConnection(address, timeout=10)
        connection.request('GET', '/metrics')
        for name, value in METRIC.findall(connection.getresponse().read().decode()):
            result.setdefault(name, []).append(float(value))
        connection.close()
    return result


def change(old: Sample, new: Sample) -> Sample:
    return {name: [b - a for a, b in zip(old[name], new[name])] for name in new}


def idle(step: Sample) -> float:
    return sum(step['ticks'][3:5]) / sum(step['ticks'])


def describe(samples: list[Sample]) -> str:
    whole = change(samples[0], samples[-1])
    steps = [change(a, b) for a, b in zip(samples, samples[1:])]
    seconds = whole['time'][0]
    sync = sum(whole['log_sync_seconds_sum']) / max(sum(whole['log_sync_seconds_count']), 1)
    worst = max(took / max(count, 1) for step in steps
                for took, count in zip(step['log_sync_seconds_sum'],
                                       step['log_sync_seconds_count']))
    slowdowns = [slowdown for step, after in zip(steps, samples[1:])
                 for worked, slowdown in zip(step['background_seconds_total'],
                                             after['background_slowdown']) if worked]
    mean = f'{sum(slowdowns) / len(slowdowns):.1f}' if slowdowns else '-'
    return (f'idle {idle(whole):.0%}, least {min(map(idle, steps)):.0%}, '
            f'stolen {whole["ticks"][7] / sum(whole["ticks"]):.0%}; '
            f'loop waits {max(whole["waited_ns"]) / 1e9 / seconds:.0%}; '
            f'sync {sync * 1000:.1f} ms, worst {worst * 1000:.1f}; '
            f'slowdown {mean}; paced {sum(whole["background_seconds_total"]) / seconds:.2f}')


def main(phases: Path, nodes: list[str]) -> None:
    samples = [sample(nodes)]
    phase = phases.read_text().split()[-1]
    print('ready', flush=True)
    while phase != 'end':
        time.sleep(0.25)
        samples.append(sample(nodes))
        present = phases.read_text().split()[-1]
        if present != phase:
            print(f'  {phase:7}{describe(samples)}')
            phase, samples = present, samples[-1:]


if __name__ == '__main__':
    main(Path(sys.argv[1]), sys.argv[2:])
