"""Sends the same random commands to Flotilla and to Redis, and compares the replies.

    compare.py FLOTILLA_PORT REDIS_PORT SEED ROUNDS [REGEX]

Both servers are emptied first. The commands come from the patterns in commands.txt that match
REGEX; some get a wrong argument. A round sends a few of them: as a pipeline, in MULTI, or from a
script. Odd seeds speak RESP3. Seed 0 also compares some very large commands. From seed 1000 on,
some elements are larger than a row.
"""
import fnmatch
import random
import re
import sys
from pathlib import Path
from typing import Any, Callable, Dict, List, Optional

from resp import Connection, Reply

Command = List[bytes]
rng = random.Random()
TYPES = ['string', 'hash', 'list', 'set', 'zset', 'stream']
LONG = 'long' * 1200  # more than a row's key can hold
HUGE = 'huge' * 250000  # more than a row can hold
MEMBERS = ['', 'a', 'c\0', 'ab', 'b', 'b\r\n', 'd', '\xff', '1', '2', '10', '-3',
           LONG, LONG + 'a', LONG + 'b', LONG + 'c']
INTEGERS = ['0', '1', '-1', '7', '100', '9007199254740993', '9223372036854775807',
            '-9223372036854775808']
SCORES = ['0', '1', '1', '2', '3', '-1', '-2.5', '0.1', '1e-320', '1e300', '-1e300', 'inf', '-inf',
          '1700000000000.25', '9007199254740993']
FAR_BITS = [2**15 - 50, 2**16 - 50, 2**21 - 50, 2**22 - 50, 2**23]  # where rows of a string end
WRONG = ['', 'x', '-1', '1.5', ' 1', '01x', 'nan', '(', '9223372036854775808', 'COUNT', 'LIMIT']
SCRIPT = b'return redis.pcall(unpack(ARGV))'
stream_ms = 1  # of the newest id


def key_of(kind: str) -> str:
    """Mostly a key that is meant for this type."""
    return (kind if rng.random() < 0.97 else rng.choice(TYPES)) + rng.choice(['', '', '\0', '1'])


def new_id() -> str:
    global stream_ms
    stream_ms += rng.random() < 0.3
    return f'{stream_ms}-{rng.choice(["*", "*", "*", "1", "18446744073709551615"])}'


def old_id() -> str:
    return str(max(0, stream_ms - rng.randrange(8))) + rng.choice(['', '-0', '-1', '-2'])


def near(angle: float, limit: float) -> float:
    return limit - abs(limit - abs(angle + rng.uniform(-1, 1) * 10**rng.uniform(-3, 1.5))) \
        if angle >= 0 else -near(-angle, limit)


WORDS: Dict[str, Callable[[], object]] = {
    'key': lambda: key_of(rng.choice(TYPES)),
    'lexical': lambda: 'lexical',  # ranges of members are defined only if all scores are equal
    'pattern': lambda: rng.choice(['*', 's*', '?set*', '[hl]*1', '*[^1]']),
    'member': lambda: rng.choice(MEMBERS),
    'value': lambda: rng.choice(MEMBERS[:12] + INTEGERS + ['2.5', 'ohmytext', 'mynewtext']),
    'integer': lambda: rng.choice(INTEGERS),
    'fraction': lambda: rng.choice(['1', '-0.5', '2.25', '1e3', 'inf']),
    'index': lambda: rng.randint(-6, 6) if rng.random() < 0.95 else rng.choice([-1000, 1000]),
    'count': lambda: rng.choice([0, 1, 1, 2, 3, 5, 20]),
    'seconds': lambda: 1000 * rng.randrange(1000, 100000),
    'unix_seconds': lambda: 4000000000 + 1000 * rng.randrange(100000),
    'unix_ms': lambda: 4000000000000 + 1000000 * rng.randrange(100000),
    'score': lambda: rng.choice(SCORES),
    'score_limit': lambda: rng.choice(['', '(']) + rng.choice(SCORES + ['-inf', '+inf'] * 3),
    'member_limit': lambda: rng.choice(['-', '+'] + [c + rng.choice(MEMBERS) for c in '[(']),
    'new_id': new_id,
    'id': old_id,
    'id_limit': lambda: rng.choice(['-', '+', old_id(), '(' + old_id()]),
    'group': lambda: rng.choice(['g', 'g', 'g', 'g\0h']),
    'consumer': lambda: rng.choice(['ada', 'ad', 'bob']),
    'bit': lambda: rng.randrange(100) + (rng.choice(FAR_BITS) if rng.random() < 0.02 else 0),
    'bit_index': lambda: rng.randint(-70, 70),
    'field': lambda: rng.choice('iu') + str(rng.choice([1, 8, 32, 33, 63, 64, rng.randint(1, 64)])),
    'field_value': lambda: rng.choice([-1, 1]) * 2**rng.randrange(63) + rng.randint(-1, 1),
    # Only their own commands use these keys: Redis caches a count in a HyperLogLog's bytes, and a
    # score that is no position means nothing.
    'hll': lambda: rng.choice(['hll', 'hll1', 'hll2']),
    'geo': lambda: rng.choice(['geo', 'geo1']),
    'element': lambda: rng.randbytes(rng.randrange(20)).decode('latin-1'),
    'place': lambda: rng.choice(MEMBERS) if rng.random() < 0.3 else f'p{rng.randrange(100)}',
    'longitude': lambda: near(rng.choice([13, 13, -180, 0, 180]), 180),
    'latitude': lambda: near(rng.choice([52, 52, -85, -70, 0, 82]), 85.05),
    'length': lambda: rng.choice([0, 'inf']) if rng.random() < 0.05 else 10**rng.uniform(-1, 5),
    'unit': lambda: rng.choice(['m', 'km', 'km', 'KM', 'ft', 'mi']),
}


def expand(tokens: List[str]) -> List[str]:
    """Draws one of the sequences of words that a pattern allows."""
    words: List[str] = []
    rest = iter(tokens)
    for token in rest:
        if token in '[({':
            choices: List[List[str]] = [[]]
            depth = 1
            for inner in rest:
                depth += (inner in '[({') - (inner in '])}')
                if depth == 0:
                    break
                if depth == 1 and inner == '|':
                    choices.append([])
                else:
                    choices[-1].append(inner)
            for _ in range({'[': rng.random() < 0.4, '(': 1, '{': rng.randint(1, 4)}[token]):
                words += expand(rng.choice(choices))
        elif token.startswith('some_'):
            keys = [key_of(token[5:-1]) for _ in range(rng.randint(1, 3))]
            words += [str(len(keys))] + keys
        elif token in TYPES:
            words.append(key_of(token))
        else:
            words.append(str(WORDS[token]()) if token in WORDS else token)
    return words


def read_patterns(regex: str) -> List[List[str]]:
    patterns = []
    for line in Path(__file__).with_name('commands.txt').read_text().splitlines():
        if line and line[0] != '#' and re.search(regex, line):
            tokens = re.findall(r'[][(){}|]|[^][(){}| ]+', line)
            weight = int(tokens.pop(0)) if tokens[0].isdigit() else 1
            patterns += [tokens] * weight
    return patterns


def blocks(command: Command) -> bool:
    return command[0].startswith((b'BL', b'BR', b'BZ')) or b'BLOCK' in command


def draw(patterns: List[List[str]], way: str) -> Command:
    command = [word.encode('latin-1') for word in expand(rng.choice(patterns))]
    # A wrong argument must not lead to a long wait, a key above Flotilla's limit, or a score
    # among the equal ones.
    is_safe = not blocks(command) and max(map(len, command)) < len(LONG) \
        and command[:2] != [b'ZADD', b'lexical']
    # Flotilla notices a wrong subcommand only when it runs; Redis already in MULTI and redis.call.
    is_safe &= way == 'pipeline' or command[0] not in (b'XGROUP', b'XINFO')
    if is_safe and rng.random() < 0.1:
        at = rng.randint(1, len(command))
        command[at:at + rng.randint(0, 1)] = [rng.choice(WRONG).encode()][:rng.randint(0, 1)]
        if command[:2] == [b'XINFO', b'stream\0']:  # in some runs, Redis takes this for STREAM
            command[1] = b'x'
        if command[0] in (b'ZRANK', b'ZREVRANK'):  # Redis 7.0 has no option there
            del command[3:]
    return command


def pairs(items: List[Any]) -> List[Any]:
    return list(zip(items[::2], items[1::2]))


def without_times(reply: Reply) -> Reply:
    """Blanks what XINFO and XPENDING say about times, and about Redis's memory. Redis 7.0
    miscounts the lag of a group, so sim/redis checks that."""
    if not isinstance(reply.value, list):
        is_time = reply.kind == ':' and int(reply.value) in range(10**12, 10**13)
        return Reply(':', b'time') if is_time else reply
    items = [without_times(item) for item in reply.value]
    for at, item in enumerate(items[:-1]):
        if item.value in (b'idle', b'radix-tree-keys', b'radix-tree-nodes',
                          b'entries-read', b'lag'):
            items[at + 1] = Reply(':', b'any')
    if [item.kind for item in items] == ['$', '$', ':', ':']:  # id, consumer, idle, deliveries
        items[2] = Reply(':', b'time')
    return Reply(reply.kind, items)


def agree(command: Command, ours: Reply, theirs: Reply) -> bool:
    name = command[0].decode()
    if ours == theirs or ours.kind != theirs.kind or None in (ours.value, theirs.value):
        return ours == theirs
    if ours.kind == '-':
        # Redis's messages end a name at a zero byte. If a sequence number of XADD overflows,
        # its message depends on what has failed before.
        return re.sub(b"\0[^']*", b'', ours.value) == theirs.value \
            or b'top item' in ours.value and b'too large' in theirs.value
    if name in ('TTL', 'PTTL', 'EXPIRETIME', 'PEXPIRETIME') and ours.kind == ':':
        a, b = int(ours.value), int(theirs.value)
        return min(a, b) > 0 and abs(a - b) < (100000 if name[0] == 'P' else 100)
    if name in ('XINFO', 'XPENDING'):
        return without_times(ours) == without_times(theirs)
    if name == 'GET' and theirs.value.startswith(b'HYLL'):  # except for the cached count
        return bool(ours.value[:8] + ours.value[16:] == theirs.value[:8] + theirs.value[16:])
    if name == 'HGETALL':
        return sorted(pairs(ours.value)) == sorted(pairs(theirs.value))
    if name in 'KEYS HKEYS HVALS SMEMBERS SINTER SUNION SDIFF'.split():
        return sorted(ours.value) == sorted(theirs.value)
    return False


def show(thing: Any) -> str:
    if isinstance(thing, Reply):
        return thing.kind + show(thing.value)
    if isinstance(thing, list):
        return '[' + ' '.join(map(show, thing[:100])) + ']'
    return repr(thing).lstrip('b').replace(LONG, '<long>').replace(HUGE, '<huge>')


class Servers:
    names = 'Flotilla:', 'Redis:   '

    def __init__(self, flotilla_port: int, redis_port: int) -> None:
        self.flotilla, self.redis = Connection(flotilla_port), Connection(redis_port)
        self.history: List[Command] = []
        self.errors = 0

    def expect(self, holds: bool, command: Command, ours: Any, theirs: Any) -> None:
        if not holds:
            related = [c for c in self.history if set(c[1:4]) & set(command[1:3])]
            print('Earlier commands:', *map(show, related[-20:]), sep='\n  ')
            sys.exit(f'{show(command)}\n  {self.names[0]} {show(ours)}'
                     f'\n  {self.names[1]} {show(theirs)}')

    def agree(self, command: Command, ours: Reply, theirs: Reply) -> bool:
        return agree(command, ours, theirs)

    def compare(self, commands: List[Command], way: str = 'pipeline') -> List[Reply]:
        """Returns Redis's replies."""
        sent = commands
        if way == 'multi':
            sent = [[b'MULTI'], *commands, [b'EXEC']]
        elif way == 'script':
            sent = [c if blocks(c) else [b'EVAL', SCRIPT, b'0', *c] for c in commands]
        ours, theirs = self.flotilla.pipeline(sent), self.redis.pipeline(sent)
        if way == 'multi' and ours[-1].kind == theirs[-1].kind == '*':
            ours, theirs = ours[-1].value, theirs[-1].value
        elif way == 'multi':
            commands = sent
        self.expect(len(ours) == len(theirs), [b'EXEC'], ours, theirs)
        for command, a, b in zip(commands, ours, theirs):
            self.expect(self.agree(command, a, b), command, a, b)
            self.history.append(command)
            self.errors += b.kind == '-'
        return theirs

    def scan(self, command: Command, pattern: bytes) -> List[Reply]:
        """Returns all that Flotilla's cursor yields."""
        found: List[Reply] = []
        cursor: Optional[bytes] = None
        while cursor != b'0':
            reply = self.flotilla.call(*command, cursor or 0, 'MATCH', pattern, 'COUNT', 3)
            self.expect(reply.kind == '*', command, reply, 'a cursor and a list')
            cursor = reply.value[0].value
            found += reply.value[1].value
        return found

    def compare_unordered(self, key: bytes, kind: bytes) -> None:
        """Checks the cursor and the random choices of a hash, set or sorted set."""
        letter = kind[:1].upper()
        # One HUGE member may be drawn each time, and 15 of them fit into a reply.
        pattern, count = rng.choice([b'*', b'a*']), rng.choice([-15, -2, 1, 3, 20])
        all_items = self.redis.call(letter + b'SCAN', key, 0, 'COUNT', 1000).value[1].value
        found = self.scan([letter + b'SCAN', key], pattern)
        if kind == b'set':
            all_items, found = [(m,) for m in all_items], [(m,) for m in found]  # type: ignore
        else:
            all_items, found = pairs(all_items), pairs(found)
        wanted = {item for item in all_items if fnmatch.fnmatchcase(item[0].value, pattern)}
        self.expect(set(found) == wanted, [letter + b'SCAN', key, pattern], found, wanted)

        name = b'HRANDFIELD' if kind == b'hash' else letter + b'RANDMEMBER'
        if kind == b'set' and count > 0 and rng.random() < 0.3:
            name = b'SPOP'
        chosen = self.flotilla.call(name, key, count).value
        members = [item[0] for item in all_items]
        size = len(chosen) == -count if count < 0 else \
            len(set(chosen)) == len(chosen) == min(count, len(members))
        self.expect(size and set(chosen) <= set(members), [name, key, b'%d' % count],
                    chosen, members)
        if name == b'SPOP':
            self.redis.call('SREM', key, *[member.value for member in chosen])

    def compare_contents(self) -> None:
        readers = {b'string': b'GET @', b'hash': b'HGETALL @', b'list': b'LRANGE @ 0 -1',
                   b'set': b'SMEMBERS @', b'zset': b'ZRANGE @ 0 -1 WITHSCORES',
                   b'stream': b'XINFO STREAM @ FULL COUNT 0'}
        keys = sorted(self.compare([[b'KEYS', b'*']])[0].value)
        found = self.scan([b'SCAN'], b'*')
        self.expect(set(found) == set(keys), [b'SCAN'], found, keys)
        for _, key in keys:
            kind = self.compare([[b'TYPE', key], [b'TTL', key]])[0].value
            self.compare([[key if word == b'@' else word for word in readers[kind].split()]])
            if kind in (b'hash', b'set', b'zset'):
                self.compare_unordered(key, kind)


def compare_large(servers: Servers) -> None:
    """Commands that change more rows than one call can write."""
    def run(*lines: str) -> None:
        replies = servers.compare([line.encode().split() for line in lines])
        assert all(reply.kind != '-' for reply in replies), 'void: a command has failed on both'

    run('FLUSHALL')
    for numbers in range(12000), range(8000, 14000):
        run('ZADD z GT CH ' + ' '.join(f'{n * len(numbers) % 7001} m{n}' for n in numbers),
            'SADD s ' + ' '.join(f'm{2 * n}' for n in numbers))
    for first in range(0, 14000, 1000):
        run(*[f'XADD x {n + 1}-1 n {n}' for n in range(first, first + 200)])
    run('ZUNIONSTORE u 2 z s', 'EXPIRE u 100000', 'ZRANK u m9000', 'ZREMRANGEBYSCORE u 2 3000',
        'ZPOPMAX u 6000', 'TTL u', 'ZRANGE u 0 -1 WITHSCORES', 'ZREMRANGEBYRANK z 10 -10',
        'ZRANGE z 0 -1', 'SUNIONSTORE t s s', 'SINTERCARD 2 s t', 'ZINTER 2 z s')
    some = ' '.join(f'm{n}' for n in range(12000))
    run('SREM s ' + some, 'SMEMBERS s', 'ZUNIONSTORE u 1 t', 'ZREM u ' + some, 'ZRANGE u 0 -1')
    popped = {member.value for member in servers.flotilla.call('SPOP', 't', 9000).value}
    servers.redis.call('SREM', 't', *popped)
    run('SMEMBERS t', 'XGROUP CREATE x g 0', 'XREADGROUP GROUP g ada COUNT 1500 STREAMS x >',
        'XTRIM x MAXLEN 2400', 'XTRIM x MINID 6100', 'XTRIM x MAXLEN ~ 1150',
        'XAUTOCLAIM x g bob 0 - COUNT 1400', 'XPENDING x g', 'COPY x y', 'XTRIM x MAXLEN 0',
        'XSETID x 1', 'XADD x 2 a b', 'XADD x 20000 a b', 'XRANGE x - +', 'XTRIM y MAXLEN 10',
        'XGROUP DESTROY y g', 'XGROUP CREATE y g 0', 'XINFO STREAM y FULL', 'DEL z s t u x y')


def compare_estimates(servers: Servers) -> None:
    """HyperLogLogs that grow from sparse to dense, and that each server gets from the other."""
    servers.compare([[b'DEL', b'hll', b'hll1']])
    for count in 10, 300, 1000, 1000, 5000, 50000:
        elements = [rng.randbytes(rng.randrange(4, 20)) for _ in range(count)]
        servers.compare([[b'PFADD', b'hll', *elements], [b'GET', b'hll'], [b'PFCOUNT', b'hll']])
        ours, theirs = servers.flotilla.call('GET', 'hll'), servers.redis.call('GET', 'hll')
        servers.flotilla.call('SET', 'hll1', theirs.value)
        servers.redis.call('SET', 'hll1', ours.value)
        servers.compare([[b'PFCOUNT', b'hll1'], [b'PFADD', b'hll1', *elements]])
    servers.compare([[b'DEL', b'hll', b'hll1']])


def compare_watch(servers: Servers) -> None:
    """Watches an absent key, alone and with one that may be in another region."""
    for watch in [b'WATCH', b'zz'], [b'WATCH', b'aa', b'zz']:
        for change in [b'SET', b'zz', b'1'], [b'SADD', b'zz', b'1'], [b'SUNIONSTORE', b'zz', b'aa']:
            for command in watch, change, [b'DEL', b'zz']:
                servers.compare([command])
            servers.compare([[b'MULTI'], [b'DEL', b'aa'], [b'EXEC']])


def compare_functions(servers: Servers) -> None:
    """Each library has one function, and is listed alone, since Redis has no order for them."""
    register = '#!lua name=b\nredis.register_function'
    libraries = [
        'return 1', '#!lua name=b', '#!lua\n', '#!lua name=b name=c\n', '#!lua x=b\n',
        '#!x name=b\n', '#!lua name=b\nreturn', '#!lua name=b\nlocal x = pairs',
        register + '()', register + '(1)', register + '{ 1 }', register + '("f", 1)',
        register + '("", function() end)', register + '{ function_name = "f" }',
        register + '("f", function() error "mine" end)',
        register + '("f", function(...) return { arg.n, "\\x41\\-" } end)',
        register + '("f", function(keys, args) return (redis.call("SET", keys[1], args[1])) end)',
        register + '{ function_name = "F", flags = { "no-cluster", "no-writes" },'
        ' description = "d", callback = function(keys) return (redis.call("DEL", keys[1])) end }']
    uses = [b'FCALL f 1 zz v', b'FCALL_RO F 1 zz v', b'FUNCTION LIST WITHCODE', b'FUNCTION STATS']
    for library in libraries:
        load = [b'FUNCTION', b'LOAD', b'REPLACE', library.encode()]
        servers.compare([load, *[use.split() for use in uses]], rng.choice(['pipeline', 'multi']))
    for line in (b'FCALL f x', b'FCALL f 2 zz', b'FUNCTION LIST x', b'FUNCTION KILL', b'FUNCTION x',
                 b'FUNCTION LOAD', b'FUNCTION FLUSH x', b'FUNCTION DELETE B', b'FUNCTION DELETE b',
                 b'FUNCTION FLUSH', b'DEL zz'):
        servers.compare([line.split()])


def main() -> None:
    flotilla_port, redis_port, seed, rounds = map(int, sys.argv[1:5])
    patterns = read_patterns(sys.argv[5] if len(sys.argv) > 5 else '')
    rng.seed(seed)
    if seed >= 1000:
        MEMBERS[4:4] = [HUGE, HUGE + 'a']
        patterns = [pattern for pattern in patterns if pattern[0] != 'LCS']
    servers = Servers(flotilla_port, redis_port)
    for connection in servers.flotilla, servers.redis:
        connection.call('HELLO', 2 + seed % 2)
    servers.compare([[b'FLUSHALL']])
    for number in range(1, rounds + 1):
        way = rng.choice(['pipeline'] * 4 + ['multi', 'script'])
        servers.compare([draw(patterns, way) for _ in range(rng.randint(1, 12))], way)
        if number % 50 == 0 or number == rounds:
            servers.compare_contents()
    compare_watch(servers)
    compare_estimates(servers)
    compare_functions(servers)
    if seed == 0:
        compare_large(servers)
    print(f'seed {seed}: {len(servers.history)} replies agree, {servers.errors} of them errors')


if __name__ == '__main__':
    main()
