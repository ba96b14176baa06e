"""A Django process of `bench.cache`, which takes its member's settings from the environment.

Each line of its input names a function below, with its arguments. It answers with a number.
"""

import sys
import timeit
from statistics import median

import django
from django.conf import settings
from django.core.cache import caches
from django.utils.connection import ConnectionProxy

from quorate.django.process import get_member

VALUE = {"name": "tea", "description": "x" * 100}
TTL_S = 3600
STATEMENTS = {
    "get": "assert cache.get('item')",
    "set": "cache.set('item', VALUE, TTL_S)",
    "incr": "cache.incr('count')",
}


def leads() -> float:
    member = get_member()
    member.wait_until_ready(60)
    return float(any(found.node and found.node["role"] == "leader" for found in member.status()))


def fill() -> float:
    for cache in caches.all():
        cache.set_many({"item": VALUE, "count": 0}, TTL_S)
    return 0


def measure(alias: str, call: str, count: str) -> float:
    """Return the median time of a call, through the kind of proxy that `django.core.cache.cache` is."""
    names = globals() | {"cache": ConnectionProxy(caches, alias)}
    return median(timeit.repeat(STATEMENTS[call], globals=names, repeat=int(count), number=1))


def main(redis_url: str) -> None:
    settings.configure(
        INSTALLED_APPS=["quorate.django"],
        CACHES={
            "default": {"BACKEND": "quorate.django.Cache"},
            "local": {"BACKEND": "quorate.django.Cache", "OPTIONS": {"LOCAL_READS": True}},
            "redis": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": redis_url},
        },
    )
    django.setup()
    for line in sys.stdin:
        function, *arguments = line.split()
        print(globals()[function](*arguments), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
