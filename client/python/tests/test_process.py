"""Signals, fork(), garbage, and a node that does not answer."""

import gc
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import fixture
import flotilla


class Process(fixture.Case):
    def interrupt(self, endless_call: Callable[[], object]) -> None:
        with self.assertRaises(KeyboardInterrupt):
            threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT)).start()
            endless_call()

    def test_ctrl_c_ends_every_wait_and_loses_no_event(self) -> None:
        with fixture.paused_node():
            self.interrupt(lambda: self.db.options(timeout=3600).get("k"))
        with self.db.lock("lock"):
            self.interrupt(lambda: self.db.lock("lock"))
        with self.db.watch("k") as watch:
            self.interrupt(watch.next)
            self.db.put("k", "v")
            self.assertEqual(next(watch).value, b"v")

    def test_only_a_write_without_an_answer_is_undetermined(self) -> None:
        hasty = self.db.options(timeout=0.2)
        self.db.put("k", "v")
        with fixture.paused_node():
            self.assertRaises(flotilla.Undetermined, hasty.put, "k", "v")
            self.assertRaises(flotilla.Unavailable, hasty.get, "k")

    def test_the_timeouts_of_threads_run_together(self) -> None:
        def fail(_: int) -> None:
            self.assertRaises(flotilla.Unavailable, hasty.transaction, lambda tx: tx.get("k"))

        hasty, began = self.db.options(timeout=0.3), time.monotonic()
        with fixture.paused_node(), ThreadPoolExecutor(40) as pool:
            list(pool.map(fail, range(40)))
        self.assertLess(time.monotonic() - began, 40 * 0.3 / 2)

    def test_a_call_does_not_wait_for_an_interrupted_one(self) -> None:
        with fixture.paused_node():
            self.interrupt(lambda: self.db.options(timeout=3600).get("k"))
            self.assertRaises(flotilla.Unavailable, self.db.options(timeout=0.1).get, "k")

    def test_greenlets_run_beside_every_wait(self) -> None:
        program = Path(__file__).with_name("greenlets.py")
        code = subprocess.run([sys.executable, program, self.name], timeout=120).returncode
        if code == 77:
            self.skipTest("there is no gevent (scripts/deps.sh test)")
        self.assertEqual(code, 0)

    def test_a_lock_waits_through_an_outage_until_its_time_is_over(self) -> None:
        hasty = self.db.options(timeout=0.1)
        with ThreadPoolExecutor(1) as pool:
            with fixture.paused_node():
                # A commit that outlasts the timeout leaves a key, which holds the lock for its ttl.
                lock = pool.submit(hasty.lock, "lock", ttl=1)
                began = time.monotonic()
                self.assertRaises(flotilla.Unavailable, hasty.lock, "other", wait=0.7)
                self.assertGreaterEqual(time.monotonic() - began, 0.7)
            self.assertGreater(lock.result(fixture.PATIENCE).token, 0)

    def test_a_child_uses_the_client_but_not_its_lock(self) -> None:
        def in_child() -> None:
            lock.revoke()
            self.db.put("child", str(lock.left()))
            self.db.close()

        with self.db.lock("lock") as lock:
            child = multiprocessing.get_context("fork").Process(target=in_child)
            child.start()
            child.join()
        self.assertEqual(self.db.get("child"), b"0.0")

    def test_the_threads_of_a_child_share_one_handle(self) -> None:
        def in_child() -> None:
            together = threading.Barrier(8)
            with ThreadPoolExecutor(8) as pool:
                list(pool.map(lambda _: (together.wait(), self.db.increment("n")), range(8)))
            self.assertEqual([t.name for t in threading.enumerate()].count("flotilla"), 1)

        child = multiprocessing.get_context("fork").Process(target=in_child)
        child.start()
        child.join()
        self.assertEqual((child.exitcode, self.db.get("n")), (0, b"8"))

    def test_a_closed_client_raises(self) -> None:
        rows = self.db.scan()
        self.db.close()
        self.assertRaisesRegex(ValueError, "closed", self.db.get, "k")
        self.assertRaisesRegex(ValueError, "closed", next, rows)

    def test_garbage_leaves_no_threads(self) -> None:
        def used() -> set[Path]:
            gc.collect()
            return set(Path("/proc/self/task").iterdir())

        before = used()
        db = flotilla.connect(namespace=self.name)
        garbage = [db.scan(), db.watch(), db.begin(), db.lease()]
        self.assertTrue(used() - before)
        del db, garbage
        self.until(lambda: used() <= before)
