"""The asyncio client: what it does not share with the blocking one, and cancellation."""

import asyncio
import gc
import os
import sys
import threading
import unittest
from collections.abc import Callable, Coroutine
from types import FrameType
from typing import Any

import fixture
import flotilla
from fixture import PATIENCE


class Case(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)  # it records a traceback for each future
        self.name = "test-" + os.urandom(8).hex()
        client = await flotilla.connect_async(timeout=PATIENCE)
        self.addAsyncCleanup(client.close)
        self.db = await client.create_namespace(self.name, "txn")

    async def cancel(self, call: Coroutine[Any, Any, object], turns: int) -> None:
        """Cancels after some turns of the loop, unless the call has ended by then."""
        task = asyncio.create_task(call)
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])

    async def until_idle(self) -> None:
        for _ in range(PATIENCE * 100):
            await asyncio.sleep(0.01)
            if not self.db._scope.handle.engine._running:
                return
        self.fail("a job is still running")


class Calls(Case):
    def test_both_clients_have_the_same_calls(self) -> None:
        for name in flotilla.__all__:
            if name.startswith("Async"):
                calls = [{call for call in dir(getattr(flotilla, kind)) if call[0] != "_"}
                         for kind in (name, name.removeprefix("Async"))]
                self.assertEqual(calls[0], calls[1] - {"mark"})

    async def test_keys_batches_and_scans(self) -> None:
        async with self.db.batch() as batch:
            for i in range(2500):
                batch.put(f"{i:04}", str(i))
        self.assertEqual([int(value) async for _, value in self.db.scan()], list(range(2500)))
        values = await asyncio.gather(*(self.db.get(f"{i:04}") for i in range(2500)))
        self.assertEqual(values, [b"%d" % i for i in range(2500)])
        self.assertEqual(await self.db.delete_range(""), 2500)

    async def test_many_tasks_need_no_thread_and_no_descriptor(self) -> None:
        async def count(tx: flotilla.AsyncTransaction) -> None:
            a, b = await asyncio.gather(tx.get("a"), tx.get("b"))
            tx.put("a", str(int(a or 0) + 1))
            tx.put("b", str(int(b or 0) - 1))

        def used() -> tuple[int, int]:
            return threading.active_count(), len(os.listdir("/proc/self/fd"))

        before = used()
        watches = await asyncio.gather(*(self.db.watch(key="n") for _ in range(200)))
        sums = await asyncio.gather(*(self.db.increment("n") for _ in range(1500)))
        self.assertEqual(sorted(sums), list(range(1, 1501)))
        await asyncio.gather(*(self.db.transaction(count) for _ in range(20)))
        self.assertEqual(await self.db.get_many(["a", "b"]), [b"20", b"-20"])
        self.assertEqual({(await anext(watch)).key for watch in watches}, {b"n"})
        self.assertLessEqual(used(), before)

    async def test_a_write_follows_the_read_that_is_under_way(self) -> None:
        async with self.db.begin() as tx:
            read = asyncio.create_task(tx.get("k"))
            await asyncio.sleep(0)
            tx.put("k", "v")
            self.assertEqual([await tx.get("k"), await read], [b"v", None])
        await self.db.transaction(lambda tx: tx.delete("k"))
        self.assertIsNone(await self.db.get("k"))

    async def test_tasks_exclude_each_other(self) -> None:
        async def count() -> None:
            async with self.db.lock("lock"):
                await self.db.put("n", str(int(await self.db.get("n") or 0) + 1))

        await asyncio.gather(*(count() for _ in range(20)))
        self.assertEqual(await self.db.get("n"), b"20")

    async def test_each_call_has_its_own_settings(self) -> None:
        with fixture.paused_node():
            patient = asyncio.create_task(self.db.increment("n"))
            with self.assertRaises(flotilla.Unavailable):
                await self.db.options(timeout=0.1).get("n")
        self.assertEqual(await patient, 1)

    async def test_closing_ends_the_waits_of_other_tasks(self) -> None:
        await self.db.lock("lock")
        events = asyncio.ensure_future(anext(await self.db.watch("k"), "no event"))
        lock = asyncio.create_task(self.db.lock("lock"))
        await asyncio.sleep(0.05)
        await self.db.close()
        self.assertEqual(await events, "no event")
        for call in lock, self.db.get("k"):
            with self.assertRaisesRegex(ValueError, "closed"):
                await call


class Cancellation(Case):
    async def test_a_wait_for_a_lock_leaves_none_behind(self) -> None:
        async with self.db.lock("lock", ttl=3600):
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(self.db.lock("lock", ttl=3600), 0.1)
            await self.until_idle()
        self.assertIsNone(await self.db.get("lock"))

    async def test_no_moment_leaves_a_lock_behind(self) -> None:
        async def hold(key: str) -> None:
            async with self.db.lock(key, ttl=3600):
                pass
            ended.append(key)

        ended: list[str] = []
        turns = 0
        while len(ended) < 3:
            await self.cancel(hold(f"lock/{turns}"), turns)
            turns += 1 + turns // 8
        await self.until_idle()
        self.assertEqual([row async for row in self.db.scan()], [])

    async def test_a_lock_that_is_granted_late_is_revoked(self) -> None:
        with fixture.paused_node():
            await self.cancel(self.db.lock("lock", ttl=3600), 5)
        await self.until_idle()
        self.assertIsNone(await self.db.get("lock"))

    async def test_no_event_and_no_row_is_lost(self) -> None:
        async def collect(source: Any, count: int) -> list[bytes]:
            async def take() -> None:
                keys.append((await anext(source)).key)

            keys: list[bytes] = []
            turns = 0
            while len(keys) < count:
                await self.cancel(take(), (turns := turns + 1) % 7)
            return keys

        keys = [b"%02d" % i for i in range(30)]
        async with self.db.watch() as watch:
            events = asyncio.create_task(collect(watch, 30))
            for key in keys:
                await self.db.put(key, "")
            self.assertEqual(await asyncio.wait_for(events, PATIENCE), keys)
        self.assertEqual(await collect(self.db.scan(), 30), keys)

    async def test_a_transaction_writes_nothing(self) -> None:
        async def write(tx: flotilla.AsyncTransaction) -> None:
            tx.put("k", "v")
            await tx.scan()

        with fixture.paused_node():
            await self.cancel(self.db.transaction(write), 5)
        await self.until_idle()
        self.assertIsNone(await self.db.get("k"))

    async def test_closing_does_not_wait_for_a_cancelled_call(self) -> None:
        with fixture.paused_node():
            await self.cancel(self.db.options(timeout=3600).increment("n"), 5)
            await asyncio.wait_for(self.db.close(), PATIENCE)


class Loops(fixture.Case):
    def test_a_client_outlives_its_loop_but_is_not_shared_with_another(self) -> None:
        async def in_thread(call: Callable[[], Coroutine[Any, Any, object]]) -> None:
            await db.put("k", "v")
            await asyncio.to_thread(lambda: asyncio.run(call()))

        db = asyncio.run(flotilla.connect_async(namespace=self.name))
        with self.assertRaisesRegex(RuntimeError, "another event loop"):
            asyncio.run(in_thread(lambda: db.get("k")))
        self.assertEqual(asyncio.run(db.get("k")), b"v")
        asyncio.run(db.close())

    def test_a_signal_handler_may_raise_inside_the_client(self) -> None:
        async def work(function: str) -> None:
            def interrupt(frame: FrameType, event: str, _: object) -> None:
                if event == "call" and frame.f_code.co_name == function:
                    raise KeyboardInterrupt  # that also removes this hook

            async with flotilla.connect_async(namespace=self.name) as db, db.lock("lock", ttl=3600):
                await asyncio.sleep(0.01)
                read = asyncio.create_task(db.get("k"))
                await asyncio.sleep(0)
                sys.setprofile(interrupt)
                await asyncio.gather(read, asyncio.sleep(PATIENCE))

        for function in "_turn", "_advance":
            self.assertRaises(KeyboardInterrupt, asyncio.run, work(function))
            self.assertIsNone(self.db.get("lock"))

    def test_garbage_leaves_no_descriptors(self) -> None:
        async def forget() -> None:
            db = await flotilla.connect_async(namespace=self.name)
            await db.lock("lock")
            asyncio.create_task((await db.watch()).next())
            await asyncio.sleep(0.01)

        gc.collect()
        before = len(os.listdir("/proc/self/fd"))
        asyncio.run(forget())
        self.until(lambda: gc.collect() >= 0 and len(os.listdir("/proc/self/fd")) <= before)

    def test_the_blocking_client_refuses_an_async_function(self) -> None:
        async def write(tx: flotilla.Transaction) -> None:
            tx.put("k", "v")

        self.assertRaisesRegex(TypeError, "connect_async", self.db.transaction, write)
