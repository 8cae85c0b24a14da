"""Snapshots, and the history of a key."""

import asyncio
import os
import time
from datetime import datetime, timedelta, timezone
from unittest import mock

import fixture
import flotilla


class Snapshots(fixture.Case):
    def with_history(self, seconds: float) -> flotilla.Client:
        return self.db.create_namespace(self.name + "-h", "txn", history=seconds)

    def test_all_reads_show_one_moment(self) -> None:
        db, keys = self.with_history(3600), [b"%04d" % i for i in range(2500)]
        with db.batch() as batch:
            for key in keys:
                batch.put(key, "old")
        version = db.cas_get(keys[0])[1]
        then = db.snapshot()
        db.delete_range("1")
        db.put(keys[0], "new")
        db.put("later", "new")
        self.assertEqual(list(then.scan()), [(key, b"old") for key in keys])
        self.assertEqual(then.get_many([*keys, "later"]), [b"old"] * 2500 + [None])
        self.assertEqual([then.cas_get(keys[0]), then.cas_get("later")],
                         [(b"old", version), (None, 0)])
        self.assertEqual(list(then.cas_scan(limit=1)), [(keys[0], b"old", version)])
        self.assertEqual(list(then.scan("1", limit=1, reverse=True, keys_only=True)),
                         [(b"1999", b"")])
        self.assertEqual(db.snapshot(at=then.stamp).get(keys[0]), b"old")
        self.assertEqual(db.snapshot().get(keys[0]), b"new")

    def test_each_change_of_the_history_can_be_read_again(self) -> None:
        db = self.with_history(3600)
        db.put("k", "a")
        db.delete("k")
        db.put("k", "")
        changes = list(db.history("k"))
        self.assertEqual([change[:3] for change in changes],
                         [("put", b"k", b""), ("delete", b"k", None), ("put", b"k", b"a")])
        self.assertEqual([db.snapshot(at=c.stamp).get("k") for c in changes], [b"", None, b"a"])
        self.assertEqual(list(db.history("k", limit=2)), changes[:2])
        self.assertEqual([*db.history("none"), *db.history("k", limit=0)], [])

    def test_times(self) -> None:
        db = self.with_history(3600)
        db.put("k", "v")
        written_ms = next(db.history("k")).stamp >> 16
        self.until(lambda: time.time() * 1000 > written_ms + 200)
        self.assertEqual(db.snapshot(at=datetime.now(timezone.utc)).get("k"), b"v")
        self.assertEqual(db.snapshot(ago=0.1).get("k"), b"v")
        self.assertRaises(flotilla.StampTooOld, db.snapshot, ago=7200)
        tomorrow = datetime.now() + timedelta(1)
        self.addCleanup(time.tzset)
        for zone, error in (("UTC0", flotilla.StampInFuture), ("CET-1", ValueError)):
            with mock.patch.dict(os.environ, TZ=zone):
                time.tzset()
                self.assertRaises(error, db.snapshot, at=tomorrow)
        self.assertRaises(TypeError, db.snapshot, at=1, ago=1)
        self.assertRaises(ValueError, db.snapshot, at=0)
        self.assertRaisesRegex(TypeError, "fromtimestamp", db.snapshot, at=time.time())
        self.assertRaisesRegex(TypeError, "at must be an int", db.snapshot, at="1")
        self.assertRaisesRegex(TypeError, "ago .* of seconds", db.snapshot, ago=timedelta(1))
        self.assertRaisesRegex(TypeError, "ttl .* of seconds", db.put, "k", "v", ttl="5s")
        self.assertRaisesRegex(TypeError, "wait .* of seconds", db.lock, "k", wait="5s")

    def test_without_a_history_or_beyond_it(self) -> None:
        def has_expired() -> bool:
            db.put("k", "new")
            try:
                self.assertEqual(then.get("k"), b"old")
            except flotilla.SnapshotExpired:
                return True
            return False

        self.assertRaisesRegex(flotilla.NoHistory, "--history", self.db.snapshot)
        self.assertRaises(flotilla.NoHistory, list, self.db.history("k"))
        self.assertRaisesRegex(ValueError, "txn", self.db.create_namespace, "other", history=1)
        db = self.with_history(1)
        db.put("k", "old")
        then = db.snapshot()
        self.until(has_expired)

    def test_asyncio(self) -> None:
        async def main() -> list[object]:
            async with flotilla.connect_async(namespace=self.name + "-h") as db:
                async with db.snapshot() as then:
                    await db.delete("k")
                    return [await then.get("k"), [row async for row in then.scan()],
                            [change.kind async for change in db.history("k")]]

        self.with_history(3600).put("k", "v")
        self.assertEqual(asyncio.run(main()), [b"v", [(b"k", b"v")], ["delete", "put"]])
