"""Calls from Python, for tests/apps/call.sh."""

import asyncio
import signal
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import flotilla


class Calls(unittest.TestCase):
    def setUp(self) -> None:
        self.db = flotilla.connect(namespace="shop", timeout=60)
        self.addCleanup(self.db.close)

    def test_values(self) -> None:
        values: tuple[object, ...] = (
            1, None, False, -33, 2**31, -2**63, 2**53 + 1, 2**64 - 1, 0.5, b"\0\xff",
            b"x" * 70000, [], [1, None, 3], {b"a": [{7: True}]})
        self.assertEqual(self.db.call("echo", *values), values)
        self.assertEqual(self.db.call("echo", "é"), "é".encode())
        self.assertEqual(self.db.call("echo", {"é": ["a"]}, text=True), {"é": ["a"]})
        self.assertIs(self.db.call("echo"), True)
        self.assertRaises(ValueError, self.db.call, "echo", 2**64)
        self.assertRaises(TypeError, self.db.call, "echo", {1})
        self.assertRaises(flotilla.TooLarge, self.db.call, "echo", bytes(2**20))

    def test_errors(self) -> None:
        with self.assertRaises(flotilla.Refused) as refused:
            self.db.call("reserve", "nothing", home="stock/nothing")
        self.assertEqual(refused.exception.reason, "sold out")
        self.assertRaisesRegex(flotilla.CallFailed, "reserve.lua:2", self.db.call, "reserve")
        self.assertRaisesRegex(flotilla.Conflict, "check.lua:1", self.db.call, "check")
        self.assertRaises(flotilla.NotFound, self.db.call, "nothing")

    def test_threads_share_a_client_while_one_waits(self) -> None:
        with ThreadPoolExecutor(9) as pool:
            job = pool.submit(self.db.call, "pop")
            self.db.put("stock/plum", "40")
            left = pool.map(self.db.call, ["reserve"] * 40, ["plum"] * 40)
            self.assertEqual(sorted(left), list(range(40)))
            self.db.put("job", "work")
            self.assertEqual(job.result(), b"work")

    def test_ctrl_c_ends_only_its_own_wait(self) -> None:
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        with ThreadPoolExecutor(1) as pool:
            began, other = time.monotonic(), pool.submit(self.db.call, "pop", timeout=1.5)
            signal.setitimer(signal.ITIMER_REAL, 0.3)
            self.assertRaises(KeyboardInterrupt, self.db.call, "pop")
            self.assertRaises(flotilla.StillWaiting, other.result)
            self.assertGreater(time.monotonic() - began, 1.2)
        self.db.put("job", "kept")
        self.assertEqual(self.db.call("pop"), b"kept")

    def test_cancelling_a_task_ends_only_its_own_wait(self) -> None:
        async def main() -> object:
            async with flotilla.connect_async(namespace="shop", timeout=60) as db:
                first = asyncio.create_task(db.call("pop"))
                await asyncio.sleep(0.1)
                second = asyncio.create_task(db.call("pop"))
                await asyncio.sleep(0.1)
                first.cancel()
                while len(db._scope.handle.engine._running) > 1:
                    await asyncio.sleep(0.01)
                await db.put("job", "for the second")
                return await second

        self.assertEqual(asyncio.run(asyncio.wait_for(main(), 30)), b"for the second")


if __name__ == "__main__":
    unittest.main()
