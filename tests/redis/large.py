"""Large commands through the front end of a node whose database has several regions.

usage: large.py PORT
"""
import sys
import threading
from typing import List

from resp import Connection, Reply, Word

PORT = int(sys.argv[1])
ROWS, BYTES = 100000, 14 << 20
client = Connection(PORT)


def same(reply: Reply, want: object) -> None:
    assert reply.value == want, f'{reply.kind}{str(reply.value)[:300]} is not {str(want)[:100]}'


def test_many_keys() -> None:
    keys = [f'key:{i:06}' for i in range(ROWS)]
    block: List[List[Word]] = [['SET', key, key[4:]] for key in keys]
    same(client.pipeline([['MULTI'], *block, ['EXEC']])[-1], [Reply('+', b'OK')] * ROWS)
    same(client.call('MGET', *keys), [Reply('$', key[4:].encode()) for key in keys])
    same(client.call('DEL', *keys), b'%d' % ROWS)


def test_a_large_element_moves_to_another_region() -> None:
    job = bytes(range(256)) * (BYTES // 256)
    same(client.pipeline([['MULTI'], ['LPUSH', 'a', job], ['EXEC']])[-1], [Reply(':', b'1')])
    same(client.call('RPOPLPUSH', 'a', 'z'), job)
    script = "return redis.call('HSET', 'a', 'f', redis.call('RPOP', 'z'))"
    same(client.call('EVAL', script, 0), b'1')
    same(client.call('HGET', 'a', 'f'), job)
    same(client.call('DEL', 'a', 'z'), b'1')


def test_no_element_is_too_large_for_a_reply() -> None:
    script = "return redis.call('RPUSH', 'huge', ('x'):rep(1024):rep(20 * 1024))"
    reply = client.call('EVAL', script, 0)
    assert reply.kind == '-' and b'store it in pieces' in reply.value, reply
    same(client.call('EXISTS', 'huge'), b'0')


def test_bulk_pushes_to_a_busy_queue() -> None:
    stop, popped = threading.Event(), []

    def work() -> None:
        worker = Connection(PORT)
        while not stop.is_set():
            popped.append(worker.call('LPOP', 'queue').value)

    jobs = [str(i).ljust(1000).encode() for i in range(15000)]
    thread = threading.Thread(target=work)
    thread.start()
    try:
        for first in range(0, len(jobs), 5000):
            reply = client.call('RPUSH', 'queue', *jobs[first:first + 5000])
            assert reply.kind == ':', reply
    finally:
        stop.set()
        thread.join()
    done = [job for job in popped if job is not None]
    assert done == jobs[:len(done)], 'the worker has got other jobs'
    same(client.call('LLEN', 'queue'), b'%d' % (len(jobs) - len(done)))


for test in (test_many_keys, test_a_large_element_moves_to_another_region,
             test_no_element_is_too_large_for_a_reply, test_bulk_pushes_to_a_busy_queue):
    test()
