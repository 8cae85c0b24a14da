"""Django's cache, by django-redis. A job is one use of each method."""

import sys
import time

from django.conf import settings
from django.core.cache import caches

import jobs

settings.configure(CACHES={
    name: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{jobs.URL}/{database}"}
    for database, name in enumerate(["default", "pages"])
})
cache, pages = caches["default"], caches["pages"]
cache.set("visits", 0, timeout=None)
cache.set("brief", 1, timeout=1)

for number in map(int, sys.stdin):
    user = {"id": number, "name": "Ada" * number}
    assert cache.add(f"user:{number}", user) and not cache.add(f"user:{number}", None)
    assert cache.get(f"user:{number}") == user
    assert cache.touch(f"user:{number}", 1000) and 300 < cache.ttl(f"user:{number}") <= 1000
    assert cache.persist(f"user:{number}") and cache.ttl(f"user:{number}") is None
    with cache.lock("counting", timeout=600):
        assert cache.incr("visits") == number
    parts = {f"part:{i}": i for i in range(5)}
    cache.set_many(parts)
    assert cache.get_many([*parts, "absent"]) == parts
    assert sorted(cache.keys("part:*")) == list(parts)
    assert cache.delete(f"user:{number}") and not cache.has_key(f"user:{number}")  # noqa: W601
    with open("done", "a") as done:
        done.write(f"{number}\n")
    print(number, flush=True)

assert cache.delete_pattern("part:*") == 5
pages.set("home", "x" * 3_000_000)
assert len(pages.get("home")) == 3_000_000
pages.clear()
assert pages.get("home") is None and cache.get("visits") == number
time.sleep(1)
assert cache.get("brief") is None
