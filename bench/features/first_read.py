"""A program that starts, prints one value and exits. It imports only what such a program would.

python -m bench.features.first_read KIND SETTINGS
"""

import json
import sys
from typing import Any


def member(settings: dict[str, Any]) -> None:
    from quorate import Member

    from .shop import Shop

    with Member(Shop, **settings) as started:
        print(started.get("greeting"), flush=True)


def async_member(settings: dict[str, Any]) -> None:
    import asyncio

    from quorate import AsyncMember

    from .shop import Shop

    async def read() -> None:
        async with AsyncMember(Shop, **settings) as started:
            print(await started.get("greeting"), flush=True)

    asyncio.run(read())


def client(endpoints: str) -> None:
    from quorate import Client

    with Client(endpoints) as connected:
        print(connected.get("greeting"), flush=True)


def redis(url: str) -> None:
    from redis import Redis

    print(Redis.from_url(url).get("greeting"), flush=True)


if __name__ == "__main__":
    globals()[sys.argv[1]](json.loads(sys.argv[2]))
