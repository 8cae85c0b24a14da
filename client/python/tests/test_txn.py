"""Transactions, expiry, leases, locks and watches."""

import gc
import math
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

    def test_ten_thousand_keys(self) -> None:
        keys = [b"%064d" % i for i in range(10000)]
        with self.db.begin() as tx:
            self.assertEqual(tx.get_many(keys), [None] * 10000)
            for key in keys:
                tx.put(key, key[-4:])
        with self.db.begin() as tx:
            tx.put(keys[1], "")
            self.assertEqual(tx.get_many([keys[2], keys[1], "none"]), [b"0002", b"", None])
            self.assertEqual(tx.get_many([]), [])
            self.assertRaises(TypeError, tx.get_many, "one key")

    def test_get_many_is_validated(self) -> None:
        with self.assertRaises(flotilla.Aborted), self.db.begin() as tx:
            tx.get_many(["a", "b"])
            self.db.put("b", "v")


class Expiry(fixture.Case):
    def lasts(self, key: str, seconds: float) -> None:
        self.assertAlmostEqual(self.db.ttl(key) or 0, seconds, delta=PATIENCE)

    def test_read_shorten_keep_and_remove(self) -> None:
        self.assertIsNone(self.db.ttl("k"))
        self.assertRaises(flotilla.NotFound, self.db.expire, "k", 1)
        self.db.put("k", "v", ttl=9000)
        self.lasts("k", 9000)
        self.db.expire("k", 1000)
        self.db.put("k", "new", keep=True)
        self.lasts("k", 1000)
        self.assertRaisesRegex(TypeError, "persist", self.db.expire, "k")
        self.db.persist("k")
        self.assertEqual((self.db.get("k"), self.db.ttl("k")), (b"new", math.inf))
        with self.db.lease(500) as lease:
            self.db.expire("k", lease=lease)
            self.lasts("k", 500)

    def test_a_ttl_of_inf_is_no_expiry(self) -> None:
        self.db.put("a", "1", ttl=1000)
        self.db.put("b", "1", ttl=1000)
        self.assertRaisesRegex(ValueError, "persist", self.db.increment, "a", ttl=math.inf)
        self.db.put("a", "2", ttl=math.inf)
        self.db.expire("b", math.inf)
        self.db.cas_put("c", 0, "1", ttl=self.db.ttl("a"))
        self.db.increment("d", ttl=math.inf, keep=True)
        self.assertEqual([self.db.ttl(key) for key in "abcd"], [math.inf] * 4)

    def test_in_a_batch(self) -> None:
        with self.db.batch() as batch:
            for i in range(2500):
                batch.put(f"k{i}", "v", ttl=1000 if i % 2 else math.inf)
            batch.delete("k1")
            batch.put("k1", "again", ttl=5000)
            batch.put("k3", "plain")
            batch.put("k4", "v", ttl=3000)
            batch.cas_put("new", 0, "v")
        self.assertEqual(batch.results, [0] * 2504 + [self.db.cas_get("new")[1]])
        self.assertEqual([self.db.ttl("k0"), self.db.ttl("k3")], [math.inf] * 2)
        for key, seconds in ("k1", 5000), ("k4", 3000), ("k2499", 1000):
            self.lasts(key, seconds)

    def test_a_batch_tells_which_writes_were_done(self) -> None:
        batch = self.db.namespace("default").batch()
        batch.put(self.name, "v")
        batch.put(self.name, "v", ttl=1)
        batch.delete(self.name)
        self.assertRaisesRegex(flotilla.Error, "txn", batch.commit)
        self.assertEqual([getattr(result, "code", result) for result in batch.results],
                         [0, "MODE_MISMATCH", "CANCELLED"])

    def test_a_counter_gets_its_ttl_always_or_only_if_new(self) -> None:
        self.assertEqual(self.db.increment("n", ttl=1000, keep=True), 1)
        self.assertEqual(self.db.increment("n", ttl=9000, keep=True), 2)
        self.assertEqual(self.db.increment("n"), 3)
        self.lasts("n", 1000)
        self.db.increment("n", ttl=5000)
        self.lasts("n", 5000)

    def test_cas_put(self) -> None:
        version = self.db.cas_put("k", 0, "ada", ttl=1000)
        with self.assertRaises(flotilla.Conflict) as caught:
            self.db.cas_put("k", 0, "bob", ttl=9000)
        self.assertEqual((caught.exception.value, caught.exception.version), (b"ada", version))
        self.assertGreater(self.db.cas_put("k", version, "eve", keep=True), version)
        self.lasts("k", 1000)

    def test_in_a_transaction(self) -> None:
        for key in "abcd":
            self.db.put(key, "1", ttl=9000)
        with self.db.begin() as tx:
            tx.expire("a", 1000)
            tx.persist("b")
            tx.put("c", "2", ttl=1000, keep=True)
            tx.add("d", 1, ttl=1000, keep=True)
            tx.add("e", 1, ttl=2000, keep=True)
            self.assertEqual([tx.ttl(key) for key in "abz"], [1000, math.inf, None])
        for key, seconds in dict(a=1000, c=9000, d=9000, e=2000).items():
            self.lasts(key, seconds)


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

    def test_the_mark_leaves_out_events_that_were_fetched_ahead(self) -> None:
        keys = [b"k%03d" % i for i in range(150)]
        with self.db.watch() as watch:
            for key in keys:
                self.db.put(key, "v")
            self.assertEqual([next(watch).key for _ in range(100)], keys[:100])
        self.assertRaises(ValueError, watch.next)
        with self.db.watch(mark=watch.mark) as resumed:
            seen = [next(resumed).key]
            while seen[-1] != keys[-1]:
                seen.append(next(resumed).key)
        self.assertEqual(seen[-50:], keys[100:])

    def test_each_caller_has_its_own_timeout(self) -> None:
        with ThreadPoolExecutor(3) as pool, self.db.watch() as watch:
            endless = pool.submit(watch.next)
            time.sleep(0.05)
            for hasty in [pool.submit(watch.next, timeout) for timeout in (0.1, 0.05)]:
                self.assertIsNone(hasty.result(PATIENCE))
            self.db.put("k", "v")
            self.assertEqual((endless.result(PATIENCE) or [None, None])[1], b"k")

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
