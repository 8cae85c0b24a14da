"""Sends the random commands of compare.py to Flotilla and to Redis, and compares their keyspace
notifications.

    events.py FLOTILLA_PORT REDIS_PORT SEED ROUNDS
"""
import sys
from typing import List, Tuple

from compare import Servers, draw, read_patterns, rng
from resp import Connection

END = b'the end of a round'


def received(listener: Connection) -> List[Tuple[bytes, bytes]]:
    """Returns the events of a round. When a key expires is left out: that differs."""
    events: List[Tuple[bytes, bytes]] = []
    while True:
        channel, key = (item.value for item in listener.read().value[2:])
        name = channel.split(b':')[1]
        if (name, key) == (b'set', END):
            return events
        if name != b'expired' and key != END:
            events.append((name, key))


def main() -> None:
    flotilla_port, redis_port, seed, rounds = map(int, sys.argv[1:5])
    rng.seed(seed)
    patterns, servers = read_patterns(''), Servers(flotilla_port, redis_port)
    servers.compare([[b'FLUSHALL'], [b'SET', END, b''],
                     [b'CONFIG', b'SET', b'notify-keyspace-events', b'EAn']])
    listeners = Connection(flotilla_port), Connection(redis_port)
    for listener in listeners:
        listener.call('PSUBSCRIBE', '__keyevent@0__:*')
    names, count = set(), 0
    for _ in range(rounds):
        way = rng.choice(['pipeline'] * 4 + ['multi', 'script'])
        command = draw(patterns, way)
        if command[0] in (b'MSET', b'MSETNX') and len(set(command[1::2])) < len(command[1::2]):
            continue  # a key has one event, however often it is named
        may_fail = command[0] == b'BITFIELD' and b'FAIL' in command and len(command) > 2
        length = may_fail and servers.redis.call('STRLEN', command[1])
        servers.compare([command], way)
        servers.compare([[b'SET', END, b'']])
        ours, theirs = map(received, listeners)
        if may_fail and servers.redis.call('STRLEN', command[1]) != length:
            grown = (b'setbit', command[1])  # Redis is silent if all writes have failed
            theirs += [] if grown in theirs else [grown]
        servers.expect(ours == theirs, command, ours, theirs)
        names |= {name for name, _ in ours}
        count += len(ours)
    servers.compare([[b'CONFIG', b'SET', b'notify-keyspace-events', b'']])
    assert count > rounds / 10, 'too little has happened'
    print(f'seed {seed}: {count} events agree:', *sorted(name.decode() for name in names))


if __name__ == '__main__':
    main()
