"""Sends the same random commands to one region and to many, and compares the replies.

    regions.py PORT SEED ROUNDS

Database 0 is the namespace `whole`. Database 1 is `parts`, which this splits as it goes. Both need
the procedure of regions.sh. A round is as in compare.py; some are large calls instead.
"""
import sys
from typing import List

import flotilla
from compare import Command, Servers, agree, draw, read_patterns, rng
from resp import Reply
from splits import split_at_random_row

TIMED = b'TTL PTTL EXPIRETIME PEXPIRETIME XINFO XPENDING'.split()
PROCEDURE = b'commands'

# Each names rows by what it has read.
CLEAN = b'''local ids, sum = redis.call('LRANGE', KEYS[1], 0, ARGV[1]), 0
for _, id in ipairs(ids) do
  sum = sum + (redis.call('GET', 'job:' .. id) or 0) + redis.call('DEL', 'job:' .. id)
  redis.call('ZREM', KEYS[2], id)
end
redis.call('LTRIM', KEYS[1], #ids, -1)
return sum'''
MOVE = b'''local due = redis.call('ZRANGEBYSCORE', KEYS[2], '-inf', ARGV[1])
redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', ARGV[1])
for _, id in ipairs(due) do redis.call('RPUSH', KEYS[1], id) end
return #due'''

BEYOND_LIMITS = [
    b"for i = 1, 120 do local t = {} for k = 1, 1000 do t[k] = i .. ':' .. k end "
    b"redis.call('RPUSH', i % 2 == 0 and 'ids' or 'zz', unpack(t)) end",
    b"local text = ('x'):rep(500000) for i = 1, 80 do redis.call('SET', 'job:' .. i, text) end",
    b"redis.call('DEL', 'job:1') for i = 1, 1000 do redis.call('LRANGE', 'long', 0, -1) end",
]


class Regions(Servers):
    names = 'Many regions:', 'One region:  '

    def agree(self, command: Command, ours: Reply, theirs: Reply) -> bool:
        return agree(command, ours, theirs) if command[0] in TIMED else ours == theirs


def words(*items: object) -> Command:
    return [item if isinstance(item, bytes) else str(item).encode() for item in items]


def some_ids(count: int) -> List[int]:
    return rng.sample(range(6000), count)


def fill(servers: Regions) -> None:
    ids = some_ids(rng.randint(3000, 4500))
    replies = servers.compare([
        words('MSET', *(word for n in ids for word in (f'job:{n}', n))),
        words('ZADD', 'due', *(word for n in ids for word in (n * 7919 % 6000, n))),
        words('HSET', 'names', *(word for n in ids for word in (n, n * n))),
        words('RPUSH', 'ids', *ids)], 'multi')
    assert [reply.kind for reply in replies] == list('+:::'), f'void: {replies}'


def compare_large(servers: Regions) -> None:
    ids = some_ids(rng.randint(2100, 4000))
    keys = [f'job:{n}' for n in ids]
    choices = [
        [words('MGET', *keys), words('HMGET', 'names', *ids), words('ZMSCORE', 'due', *ids)],
        [words('DEL', *keys), words('HDEL', 'names', *ids)],
        [words('EVAL', CLEAN, 2, 'ids', 'due', len(ids))],
        [words('EVAL', MOVE, 2, 'ids', 'due', len(ids))],
        [words('ZUNIONSTORE', 'zz', 1, 'due'), words('ZPOPMAX', 'zz', len(ids))],
        [words('SORT', 'ids', 'BY', 'job:*', 'LIMIT', 0, len(ids), 'GET', '#', 'GET', 'job:*')],
    ]
    for commands in rng.sample(choices, 3):
        servers.compare(commands, rng.choice(['pipeline', 'multi']))
    servers.compare([words('INCR', key) for key in keys], 'multi')


def compare_refusals(servers: Regions) -> None:
    servers.compare([words('RPUSH', 'long', *range(1000))])
    for script in BEYOND_LIMITS:
        reply = servers.compare([words('EVAL', script, 0)])[0]
        assert reply.kind == '-', f'void: {script!r} is within the limits'


def compare_all_keys(servers: Regions) -> None:
    servers.compare([line.encode().split() for line in (
        'KEYS job:*', 'LRANGE ids 0 -1', 'ZRANGE due 0 -1 WITHSCORES', 'HGETALL names', 'TYPE zz')])
    servers.compare([words('MGET', *(f'job:{n}' for n in range(6000)))])


def as_procedure(commands: List[Command]) -> Command:
    return words('FCALL', PROCEDURE, 0, *(word for c in commands for word in (len(c), *c)))


def main() -> None:
    port, seed, rounds = map(int, sys.argv[1:4])
    patterns = read_patterns('')
    timeless = read_patterns('^(?!.*(TTL|TIME|XINFO|XPENDING|BLOCK|0[.]002))')
    rng.seed(seed)
    servers = Regions(port, port)
    servers.flotilla.call('SELECT', 1)
    for connection in servers.flotilla, servers.redis:
        connection.call('HELLO', 2 + seed % 2)
    servers.compare([[b'FLUSHDB']])
    with flotilla.connect(timeout=60) as db:
        for number in range(1, rounds + 1):
            way = rng.choice(['pipeline', 'pipeline', 'multi', 'script', 'procedure'])
            commands = [draw(timeless if way == 'procedure' else patterns, way)
                        for _ in range(rng.randint(1, 12))]
            servers.compare([as_procedure(commands)] if way == 'procedure' else commands, way)
            if number % max(rounds // 20, 1) == 0:
                split_at_random_row(db, 'parts', rng)
        servers.compare_contents()

        for _ in range(max(rounds // 100, 1)):
            fill(servers)
            for prefix in b'job:', b'due', b'names', b'ids':
                split_at_random_row(db, 'parts', rng, prefix)
            compare_large(servers)
        compare_refusals(servers)
        compare_all_keys(servers)
    print(f'seed {seed}: {len(servers.history)} replies agree, {servers.errors} of them errors')


if __name__ == '__main__':
    main()
