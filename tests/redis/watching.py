"""Tests how Redis programs watch a cluster. watching.sh starts its nodes.

    watching.py PROGRAM FOLDER [TEST...]
"""
import json
import re
import shutil
import socket
import ssl
import subprocess
import sys
import time
import urllib.request
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Callable, Dict, Iterator, List

from resp import Connection, Reply, Word

PROGRAM, FOLDER = sys.argv[1], Path(sys.argv[2])
GATEWAY, GATEWAY_OF_TWO = 4, 5  # the second has only the namespace of database 1
EVENTS = 'notify-keyspace-events'


def plain(reply: Reply) -> Any:
    if isinstance(reply.value, list):
        return [plain(item) for item in reply.value]
    if reply.value is None or reply.kind == ':':
        return reply.value and int(reply.value)
    return ('-' if reply.kind == '-' else '') + reply.value.decode('latin-1')


def port_of(node: int) -> int:
    return int(re.findall(r'redis on [\d.]+:(\d+)', (FOLDER / f'{node}.ready').read_text())[0])


class Client(Connection):
    default_user = ''  # none, and no TLS, until there are users

    def __init__(self, node: int = 1, user: str = '') -> None:
        super().__init__(port_of(node))
        user = user or self.default_user
        if user:
            context = ssl.create_default_context(cafile=FOLDER / 'ca/ca.crt')
            context.check_hostname = False
            context.load_cert_chain(FOLDER / user / 'user.crt', FOLDER / user / 'user.key')
            self.socket = context.wrap_socket(self.socket)
            self.input = self.socket.makefile('rb')

    def __call__(self, words: str, *more: Word) -> Any:
        return plain(self.call(*words.split(), *more))

    def receives(self, *events: str) -> None:
        """Each event is the end of a channel's name, a space, and the message."""
        for event in events:
            same('{} {}'.format(*plain(self.read())[-2:]).split(':', 1)[1], event)

    def info(self, section: str) -> Dict[str, str]:
        return dict(re.findall(r'(\w+):(.*)\r', self('INFO', section)))


def listener(node: int = 3, pattern: str = '__keyevent@0__:*', user: str = '') -> Client:
    c = Client(node, user)
    same(c('PSUBSCRIBE', pattern)[0], 'psubscribe')
    return c


def same(have: object, want: object) -> None:
    assert have == want, f'{str(have)[:500]} is not {str(want)[:500]}'


def has(text: object, part: str) -> None:
    assert part in str(text), f'{str(text)[:2000]} lacks {part}'


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, 'the condition is still false'
        time.sleep(0.1)


def flotilla(*words: str) -> str:
    return subprocess.run([PROGRAM, *words], stdout=subprocess.PIPE, text=True, check=True).stdout


def begin(classes: str) -> Client:
    c = Client()
    same([c('FLUSHALL'), c('CONFIG SET', EVENTS, classes)], ['OK', 'OK'])
    return c


def is_led_by(store: int, key: str) -> bool:
    region = json.loads(flotilla('region', 'find', key, '-n', 'one', '-o', 'json'))
    if region['leader'] != store:
        subprocess.run([PROGRAM, 'region', 'transfer-leader', str(region['id']), str(store)],
                       stdout=subprocess.DEVNULL)
        time.sleep(0.5)
    return bool(region['leader'] == store)


def spread_regions() -> None:
    """Database 0 gets a second region from "m" on, with another leader."""
    until(lambda: all(Client(node)('DBSIZE') == 0 for node in (1, 2, 3, GATEWAY)))
    flotilla('-n', 'one', 'region', 'split', 'm')
    until(lambda: is_led_by(1, 'a') and is_led_by(2, 'z'))


def test_the_option_holds_on_all_nodes_at_once() -> None:
    everywhere = [listener(node, '__key*@?__:*') for node in (1, 2, 3, GATEWAY)]
    c = begin('')
    c('SET early 1')
    same(Client(GATEWAY)('CONFIG SET', EVENTS, 'KEA'), 'OK')
    same(c('SET z 1'), 'OK')
    for each in everywhere:
        same(plain(each.read())[2:], ['__keyspace@0__:z', 'set'])
        same(plain(each.read())[2:], ['__keyevent@0__:set', 'z'])
    c.pipeline([['SELECT', 1], ['SET', 'a', 1]])
    same(plain(everywhere[0].read())[2:], ['__keyspace@1__:a', 'set'])
    for node in 1, 2, 3, GATEWAY:
        same(Client(node)('CONFIG GET', EVENTS), [EVENTS, 'AKE'])
    has(c('CONFIG SET', EVENTS, 'KEy'), 'Invalid event class character')
    block = c.pipeline([['MULTI'], ['CONFIG', 'SET', EVENTS, ''], ['EXEC']])
    has(plain(block[2]), 'send it alone')


def test_a_gateway_with_databases_of_its_own_watches_them() -> None:
    c, events = begin('E$'), listener(GATEWAY_OF_TWO, '*')
    c.pipeline([['SET', 'a', 1], ['PUBLISH', 'not:theirs', 1], ['SELECT', 1], ['SET', 'b', 1]])
    until(lambda: Client(1).info('keyspace').get('db1', '').startswith('keys=1,'))
    has(Client(GATEWAY_OF_TWO).info('keyspace'), "'db0': 'keys=1,")
    same(plain(events.read())[2:], ['__keyevent@0__:set', 'b'])


def test_only_the_chosen_classes_are_announced() -> None:
    c, events = begin('Elm'), listener()
    c.pipeline([['SET', 'a', 1], ['GET', 'a'], ['LPUSH', 'b', 1], ['LPOP', 'b'], ['HGET', 'c', 1]])
    c('GET d')
    events.receives('lpush b', 'lpop b', 'keymiss c', 'keymiss d')


def test_keys_that_nobody_touches_expire_once() -> None:
    c, events = begin('Ex'), listener()
    keys = ['a\0string', 'hash', 'z:list', 'z:string']
    c.pipeline([['SET', keys[0], 1], ['HSET', keys[1], 1, 1], ['RPUSH', keys[2], *range(100)],
                ['SET', keys[3], 1]])
    same([c('PEXPIRE', key, 100) for key in keys], [1] * 4)
    same(sorted(plain(events.read())[3] for _ in keys), keys)
    # A read finds these expired, mostly before their timers do.
    for reads in [['HLEN', 'b']], [['EXISTS', 'b', 'z']]:
        c.pipeline([['HSET', 'b', 1, 1], ['PEXPIRE', 'b', 1]])
        while plain(c.pipeline(reads)[0]):
            pass
        events.receives('expired b')
    c('SET last 1 PX 1500')
    events.receives('expired last')


def test_a_key_expires_once_while_it_is_used_and_its_leader_changes() -> None:
    c, events, keys = begin('Ex'), listener(), [f'{"az"[i % 2]}:{i}' for i in range(600)]
    makers: List[List[Word]] = [['SET', 1], ['SET', b'\xff'], ['HSET', 1, 1], ['RPUSH', *range(40)]]
    for i, key in enumerate(keys):
        name, *words = makers[i // 2 % 4]
        c.pipeline([[name, key, *words], ['PEXPIRE', key, 1000 + 3 * i]])
    moves = 0
    while c('EXISTS', *keys[::3]) > 0:  # one call over both regions
        c.pipeline([['SET', key, 2, 'XX', 'KEEPTTL'] for key in keys[::8]])
        moves += 1
        region = json.loads(flotilla('region', 'find', 'a', '-n', 'one', '-o', 'json'))['id']
        subprocess.run([PROGRAM, 'region', 'transfer-leader', str(region), str(moves % 3 + 1)],
                       stdout=subprocess.DEVNULL)
    until(lambda: is_led_by(1, 'a') and c('EXISTS', *keys) == 0)
    c.pipeline([['SET', 'a:last', 1, 'PX', 1000], ['SET', 'z:last', 1, 'PX', 1000]])
    expired: List[str] = []
    while 'a:last' not in expired or 'z:last' not in expired:
        expired.append(plain(events.read())[3])
    assert len(set(expired)) == len(expired) >= len(keys) / 2, sorted(expired)


def test_fields_that_expire_are_announced() -> None:
    c, events = begin('Eh'), listener()
    for command in ('HSET h a 1 b 1 c 1', 'HEXPIRE h 100 FIELDS 1 a', 'HPERSIST h FIELDS 1 a',
                    'HEXPIREAT h 1 FIELDS 1 a', 'HPEXPIRE h 100 FIELDS 1 b'):
        c(command)
    events.receives('hset h', 'hexpire h', 'hpersist h', 'hdel h', 'hexpire h', 'hexpired h')
    for command in ('HSETEX h EX 100 FIELDS 1 a 1', 'HGETEX h PERSIST FIELDS 1 a',
                    'HGETEX h FIELDS 1 a', 'HGETDEL h FIELDS 1 a', 'HSETEX i EX 0 FIELDS 1 a 1'):
        c(command)
    events.receives('hset h', 'hexpire h', 'hpersist h', 'hdel h', 'hset i', 'hdel i')


def test_scripts_procedures_and_timers_announce_what_they_commit() -> None:
    app = FOLDER / 'app/procedures'
    app.mkdir(parents=True)
    (app / 'put.lua').write_text('''return function(tx, key, how)
      redis.call('SET', key, 1)
      if how == 'refuse' then return nil, 'no' elseif how == 'fail' then error 'no' end
      if how == 'again' then tx:schedule('timer', 10, 'put', 'by a timer') end
    end''')
    flotilla('app', 'push', '-n', 'one', str(app.parent))
    c, events = begin('E$'), listener()
    until(lambda: c('FCALL put 0 refused refuse') == '-REFUSED no')
    has(c('FCALL put 0 failed fail'), '-ERR')
    has(c('EVAL', "redis.call('SET', 'a', 1) redis.call('SET', 'z', 1) error 'no'", 0), '-ERR')
    events.receives('set a', 'set z')
    has(c('EVAL', "redis.call('SET', 'a', 1) redis.call('SET', ('k'):rep(5000), 1)", 0), '-ERR')
    flotilla('call', '-n', 'one', 'put', 'by a client', 'again')
    events.receives('set by a client', 'set by a timer')


def test_many_events_keep_their_order() -> None:
    c, events = begin('E$g'), listener()
    keys = [f'a:{i:0100}' for i in range(3000)]
    c.pipeline([['SET', key, 1] for key in keys])
    same(c('DEL', *keys), len(keys))
    events.receives(*(f'{name} {key}' for name in ('set', 'del') for key in keys))


def test_a_burst_of_events_reaches_a_gateway() -> None:
    c, events = begin('E$'), listener(GATEWAY)
    for first in 'az':
        keys = [f'{first}:{i:01000}' for i in range(3500)]
        c('MSET', *(word for key in keys for word in (key, '')))
        events.receives(*(f'set {key}' for key in keys))


def test_a_long_reply_is_whole_while_events_are_on() -> None:
    c, items = begin('El'), [str(i) for i in range(2000)]
    block = c.pipeline([['MULTI'], ['RPUSH', 'a', *items], ['LRANGE', 'a', 0, -1], ['EXEC']])
    same(plain(block[-1]), [len(items), items])


def test_a_costly_pattern_is_disconnected_before_it_holds_up_events() -> None:
    c, events = begin('K$'), listener(pattern='*:a*')
    costly = listener(pattern='*' + 'a' * 1000 + 'b')  # 2 million comparisons for each key
    c.pipeline([['SET', 'a' * 3000, 1]] * 100)
    same(costly.input.read(), b'')
    events.receives(*['a' * 3000 + ' set'] * 100)


def test_a_user_with_many_patterns_falls_behind_and_stays() -> None:
    c, many = begin('K$'), Client(1)  # the leader, which gets all events in one turn
    patterns = [f'__keyspace@0__:a:{i}:*' for i in range(1000)]
    many.pipeline([['PSUBSCRIBE', pattern] for pattern in patterns])
    keys = [f'a:{i % 1000}:{i}' for i in range(5000)]
    c('MSET', *(word for key in keys for word in (key, '')))
    many.receives(f'{keys[0]} set')
    late = listener(1, '__keyspace@0__:*')
    c('SET a:0:last 1')
    many.receives(*(f'{key} set' for key in keys[1:] + ['a:0:last']))
    late.receives('a:0:last set')


def test_info_counts_the_keys_of_all_stores() -> None:
    c = begin('')
    c.pipeline([['SET', 'a', 1, 'EX', 1000], ['SADD', 'b', *range(2000)], ['EXPIRE', 'b', 3000],
                ['SET', 'gone', 1], ['DEL', 'gone'], ['HSET', 'z', 1, 1], ['SCAN', 0],
                ['SELECT', 1], ['MSET', *range(4000)]])
    for node in 3, GATEWAY:
        until(lambda: Client(node).info('keyspace').get('db1') == 'keys=2000,expires=0,avg_ttl=0')
        until(lambda: Client(node).info('default')['db0'].startswith('keys=3,expires=2,'))
    assert 1800000 < int(c.info('keyspace')['db0'].split('=')[-1]) <= 2000000
    c('CONFIG RESETSTAT')
    c.pipeline([['GET', 0], ['GET', 'none'], ['HGETALL', 'none']])
    stats = c.info('stats')
    same((stats['keyspace_hits'], stats['keyspace_misses']), ('1', '2'))
    with running('stdbuf', '-oL', 'redis-cli', '-p', str(port_of(2)), '--stat') as log:
        until(lambda: re.search(r'^2003 ', log.read_text(), re.M))


def test_slow_commands_are_logged() -> None:
    c = begin('')
    c.pipeline([['CLIENT', 'SETNAME', 'me'], ['CONFIG', 'SET', 'slowlog-log-slower-than', 0]])
    c('SLOWLOG RESET')
    c('BLPOP none 0.01')
    c('SADD s', 'x' * 129, *range(40))
    (number, _, _, words, address, name), before = c('SLOWLOG GET')
    same((before[0], before[3], name), (number - 1, ['SLOWLOG', 'RESET'], 'me'))
    same(address, '%s:%d' % c.socket.getsockname())
    same(words[2:], ['x' * 128 + '... (1 more bytes)', *map(str, range(28)),
                     '... (12 more arguments)'])
    options = {'slowlog-max-len': '2', 'stream-node-max-entries': '7'}
    for name, value in options.items():
        replies = c.pipeline([['CONFIG', 'SET', name, value], ['CONFIG', 'GET', name]])
        same(plain(replies[1]), [name, value])
    same((c('SLOWLOG LEN'), len(c('SLOWLOG GET -1')), len(c('SLOWLOG GET 1'))), (2, 2, 1))
    has(c('CONFIG SET slowlog-max-len 1025'), 'from 0 to 1024')
    c('CONFIG SET slowlog-log-slower-than -1 slowlog-max-len 128')
    c('SLOWLOG RESET')
    same((c('SLOWLOG LEN'), c('CONFIG GET slowlog-log*')[1]), (0, '-1'))


def shown(monitor: Client) -> str:
    return str(re.findall(r'^\d+\.\d{6} \[(\d) [\d.:]+\](.*)', plain(monitor.read()))[0][1][1:])


def test_a_monitor_sees_commands_but_no_password() -> None:
    monitor, c = Client(), Client()
    c('CONFIG SET slowlog-log-slower-than 0')
    same(monitor('MONITOR'), 'OK')
    c('SET a', b'"\n\xff')
    same(shown(monitor), r'"SET" "a" "\"\n\xff"')
    for words in ('AUTH', 'AUTH anna', 'HELLO 2 AUTH anna', 'CONFIG SET requirepass',
                  'ACL SETUSER anna', 'MIGRATE host 1 key 0 1 AUTH'):
        c(words, 'hush')
        line = shown(monitor)
        assert line.endswith('"(redacted)"') and 'hush' not in line, line
    same(monitor('RESET'), 'RESET')
    log = c('SLOWLOG GET -1')
    assert '(redacted)' in str(log) and 'hush' not in str(log), log
    same(monitor('PING'), 'PONG')


@contextmanager
def running(*command: str) -> Iterator[Path]:
    """Yields the file with the program's output."""
    log = FOLDER / 'program.log'
    with log.open('w') as out, subprocess.Popen(command, stdout=out, stderr=out) as process:
        try:
            yield log
        except AssertionError:
            print(log.read_text()[-3000:])
            raise
        finally:
            process.kill()


def free_address() -> str:
    with socket.create_server(('127.0.0.1', 0)) as server:
        return '%s:%d' % server.getsockname()


def fetch(address: str, path: str) -> str:
    try:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return str(opener.open(f'http://{address}{path}', timeout=60).read().decode())
    except OSError:
        return ''


def is_installed(program: str) -> bool:
    if not shutil.which(program):
        print(f'left out, because there is no {program}')
    return shutil.which(program) is not None


def test_the_exporter_shows_keys() -> None:
    if not is_installed('prometheus-redis-exporter'):
        return
    begin('').pipeline([['SET', 'a', 1], ['SET', 'z', 1, 'EX', 1000]])
    address = free_address()
    with running('prometheus-redis-exporter', '-redis.addr', f'127.0.0.1:{port_of(3)}',
                 '-web.listen-address', address) as log:
        until(lambda: 'redis_db_keys{db="db0"} 2\n' in fetch(address, '/metrics'))
        page = fetch(address, '/metrics')
        for line in ('up 1', 'db_keys_expiring{db="db0"} 1', 'slowlog_length', 'expired_keys_total',
                     'keyspace_hits_total', 'net_input_bytes_total', 'memory_used_rss_bytes',
                     'cpu_user_seconds_total', 'pubsub_channels', 'commands_total{cmd="info"}'):
            has(page, '\nredis_' + line)
        assert 'level=error' not in log.read_text()


def test_traefik_sees_a_route_that_is_added_later() -> None:
    if not is_installed('traefik'):
        return
    c, address = begin(''), free_address()

    def add_route(name: str) -> None:
        c(f'MSET traefik/http/routers/{name}/rule Path(`/{name}`)'
          f' traefik/http/routers/{name}/service ping@internal')

    add_route('first')
    with running('traefik', f'--entrypoints.web.address={address}', '--ping.manualrouting',
                 '--global.checknewversion=false', '--global.sendanonymoususage=false',
                 f'--providers.redis.endpoints=127.0.0.1:{port_of(3)}'):
        until(lambda: fetch(address, '/first') == 'OK' and c('PUBSUB NUMPAT') > 0)
        same(fetch(address, '/later'), '')
        add_route('later')
        until(lambda: fetch(address, '/later') == 'OK')


def test_users_learn_only_of_keys_that_they_may_read() -> None:
    Client.default_user = 'admin'
    for name in 'admin', 'reader', 'operator':
        flotilla('user', 'create', name)
    flotilla('user', 'grant', 'reader', 'read', '-n', 'one', '--prefix', 'mine:')
    flotilla('user', 'grant', 'reader', 'read', '-n', 'two', '--prefix', '__key')
    flotilla('user', 'grant', 'operator', 'operate')
    c, operator = begin('KEA'), Client(1, 'operator')
    until(lambda: Client(1, 'operator')('GET a') and operator('SLOWLOG RESET') == 'OK')
    for node in 3, GATEWAY:
        reader = Client(node, 'reader')
        until(lambda: reader('EXISTS mine:') == 0 and reader('GET a'))
        until(lambda: reader('CONFIG GET', EVENTS)[1] == 'AKE')  # a gateway learns it later
        for command in 'SUBSCRIBE __keyspace@0__:other', 'SUBSCRIBE __keyspace@1__:mine:', \
                'PUBLISH __keyspace@0__:mine: set', f'CONFIG SET {EVENTS} K', 'MONITOR', \
                'SLOWLOG LEN':
            has(reader(command), '-NOPERM')
        same(reader('CONFIG SET', EVENTS, 'AKE'), 'OK')
        events = listener(node, '*', 'reader')
        names: List[Word] = ['__keyspace@0__:mine:a', '__keyevent@0__:set']
        same([reader('SUBSCRIBE', name)[2] for name in names], [1, 2])
        Client().pipeline([['SELECT', 1], ['SET', 'mine:b', 1], ['SELECT', 0], ['SET', 'm', 1],
                           ['PUBLISH', names[1], 'forged'], ['SET', 'mine:a', 1]])
        for each in events, reader:
            each.receives('mine:a set', 'set mine:a')
    until(lambda: 'db0' in operator.info('keyspace'))
    same(Client(1, 'reader').info('keyspace'), {})

    c('CONFIG SET slowlog-log-slower-than 0')
    monitor = Client(1, 'operator')
    same(monitor('MONITOR'), 'OK')
    c('GET hidden')
    assert 'hidden' in str(c('SLOWLOG GET')) and 'hidden' not in str(operator('SLOWLOG GET'))
    same(shown(monitor), '"SLOWLOG" "GET"')


def test_the_events_of_a_user_do_not_wait_for_another() -> None:
    c, slow = begin('K$'), Client(3, 'reader')
    slow.call('PSUBSCRIBE', '*', *(f'*:{i}:none' for i in range(20000)))
    for _ in range(20000):
        slow.read()
    events, keys = listener(pattern='*'), [f'mine:{i}' for i in range(5000)]
    c('MSET', *(word for key in keys for word in (key, '')))
    events.receives(*(f'{key} set' for key in keys))
    slow.receives('mine:0 set')
    slow.socket.sendall(b'PING\r\n')
    received = 1
    while plain(slow.read())[0] != 'pong':
        received += 1
    assert received < len(keys)
    slow.socket.shutdown(socket.SHUT_RDWR)


def test_a_user_that_falls_too_far_behind_loses_its_oldest_events() -> None:
    def warnings() -> int:
        return (FOLDER / '3.log').read_text().count('keyspace notifications were lost')

    c, before = begin('E$'), warnings()
    slow, costly = listener(3, '*', 'reader'), Client(3, 'reader')
    costly.call('PSUBSCRIBE', *(f'*:{i}:none' for i in range(20000)))
    for _ in range(19999):
        costly.read()
    events = listener(pattern='*')
    keys: List[str] = []
    while warnings() == before:
        assert len(keys) < 20000, 'the inbox has not overflowed'
        part = [f'mine:{len(keys) + i:03000}' for i in range(200)]
        c('MSET', *(word for key in part for word in (key, '')))
        events.receives(*(f'set {key}' for key in part))
        keys += part
    costly.socket.shutdown(socket.SHUT_RDWR)  # so the user catches up
    received: List[str] = []
    while received[-1:] != keys[-1:]:
        received.append(plain(slow.read())[3])
    same(received, sorted(set(received)))
    assert len(received) < len(keys)
    same(received[-2700:], keys[-2700:])  # nearly 8 MiB


spread_regions()
for test_name, test in list(globals().items()):
    if test_name.startswith('test_') and (len(sys.argv) == 3 or test_name in sys.argv[3:]):
        test()
        print(test_name, flush=True)
