"""Transactions, expiry, leases, locks and watches."""

import gc
import time
from concurrent.futures import ThreadPoolExecutor

import fixture
import flotilla
from fixture import PATIENCE


class Transactions(fixture.Case):
    def test_reads_see_own_writes_and_others_do_not(self) -> None:
        self.db.put("a", "1")
        with self.db.begin() as tx:
            tx.delete("a")
            tx.put("b", "")
            tx.add("c", -2**63)
            self.assertEqual((tx.get("a"), tx.get("b"), self.db.get("b")), (None, b"", None))
            rows = tx.scan(reverse=True)
        self.assertEqual(rows, [(b"c", b"%d" % -2**63), (b"b", b"")])
        self.assertEqual(list(self.db.scan(reverse=True)), rows)
        self.assertEqual(self.db.increment("c", 2**63 - 1), -1)
        self.assertRaisesRegex(ValueError, "has ended", tx.get, "a")

    def test_a_new_key_in_a_scanned_range_causes_a_retry(self) -> None:
        def count(tx: flotilla.Transaction) -> int:
            rows = tx.scan("k/")
            if not rows:
                self.db.put("k/1", "v")
            tx.add("runs", 1)
            return len(rows)

        self.assertEqual(self.db.transaction(count), 1)
        self.assertEqual(self.db.get("runs"), b"1")

    def test_an_exception_counts_only_if_the_reads_were_valid(self) -> None:
        def fail(tx: flotilla.Transaction) -> None:
            tx.put("never", "v")
            if tx.get("k") is None:
                self.db.put("k", "v")
                tx.get("of another moment")
                raise ZeroDivisionError
            raise KeyError

        self.assertRaises(KeyError, self.db.transaction, fail)
        self.assertIsNone(self.db.get("never"))

    def test_retries_end(self) -> None:
        with self.assertRaises(flotilla.Aborted), self.db.begin() as tx:
            tx.get("n")
            tx.put("k", "v")
            self.db.increment("n")
        with self.assertRaises(flotilla.Conflict):
            self.db.transaction(lambda tx: tx.check("n", exists=False))

    def test_checks(self) -> None:
        version = self.db.cas_put("k", 0, "")
        with self.db.begin() as tx:
            tx.check("k", version=version)
            tx.check("k", value="")
            tx.check("k", exists=True)
            tx.check("other", exists=False)
            tx.check("other", version=tx.cas_get("other")[1])
            tx.put("k", "new")
        with self.assertRaises(flotilla.Conflict), self.db.begin() as tx:
            tx.check("k", value="")
            tx.delete("k")
        self.assertEqual(self.db.get("k"), b"new")


class Leases(fixture.Case):
    def test_keys_end_with_their_lease(self) -> None:
        with self.db.lease(PATIENCE) as lease:
            self.db.put("k", "v", lease=lease)
            self.assertEqual(self.db.get("k"), b"v")
            self.assertGreater(lease.left(), 0)
        self.assertEqual(lease.left(), 0)
        self.until(lambda: self.db.get("k") is None)

    def test_a_lease_is_renewed_until_its_client_is_closed(self) -> None:
        with flotilla.connect(namespace=self.name) as other:
            other.elect("leader", "ada", ttl=3)
            gc.collect()
            self.db.put("timer", "", ttl=3.1)
            self.until(lambda: self.db.get("timer") is None)
            self.assertEqual(self.db.leader("leader"), b"ada")
        self.until(lambda: self.db.leader("leader") is None)

    def test_threads_that_share_a_client_exclude_each_other(self) -> None:
        def count(_: int) -> tuple[int, int]:
            with self.db.lock("lock", wait=PATIENCE) as lock:
                number = int(self.db.get("n") or 0)
                time.sleep(0.01)
                self.db.put("n", str(number + 1))
            return lock.token, number

        with ThreadPoolExecutor(3) as pool:
            self.assertEqual([n for _, n in sorted(pool.map(count, range(9)))], list(range(9)))

    def test_a_lost_lock_is_reported_and_fenced(self) -> None:
        with self.assertRaises(flotilla.LeaseExpired), self.db.lock("lock") as lock:
            self.assertRaises(flotilla.Conflict, self.db.lock, "lock", wait=0.05)
            self.db.put("lock", "another holder")
            with self.assertRaises(flotilla.Conflict), self.db.begin() as tx:
                tx.check_lease(lock)
                tx.put("k", "v")
        self.assertEqual(list(self.db.scan()), [(b"lock", b"another holder")])


class Watches(fixture.Case):
    def test_events_and_marks(self) -> None:
        with self.db.watch(key="k", previous=True) as watch:
            self.assertIsNone(watch.next(0))
            self.db.put("k2", "not watched")
            self.db.put("k", "")
            self.db.delete("k")
            self.db.put("k", "v", ttl=0.05)
            self.assertEqual([next(watch)[:4] for _ in range(3)], [
                ("put", b"k", b"", None), ("delete", b"k", None, b""), ("put", b"k", b"v", None)])
        self.until(lambda: self.db.get("k") is None)
        with self.db.watch("k", mark=watch.mark) as resumed:
            self.assertIn(("expire", b"k", None), (event[:3] for event in resumed))

    def test_wrong_marks(self) -> None:
        self.db.put("k", "v")
        self.assertRaises(flotilla.ChangesMissed, self.db.watch, mark=1)
        self.assertRaises(flotilla.InvalidArgument, self.db.watch, mark=2**63)

    def test_closing_the_client_ends_the_loop_of_another_thread(self) -> None:
        with ThreadPoolExecutor(1) as pool:
            watch = self.db.watch()
            events = pool.submit(lambda: list(watch))
            self.until(events.running)
            self.db.close()
            self.assertEqual(events.result(PATIENCE), [])
