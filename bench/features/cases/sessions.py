"""Sessions in Django's `cache` engine. The size is the number of items in a session's cart."""

from __future__ import annotations

from collections.abc import Iterator

from django.contrib.sessions.backends.cache import SessionStore

from bench.features.caller import Caller, Timer, timed


def _cart(size: int) -> dict[str, int]:
    return {f"item-{number}": number for number in range(size)}


def _create(cart: dict[str, int]) -> str | None:
    session = SessionStore()
    session["cart"] = cart
    session.save()
    return session.session_key


def read(caller: Caller, size: int) -> Iterator[Timer]:
    key = _create(_cart(size))
    yield timed(lambda: SessionStore(key).get("cart"), _cart(size))


def read_async(caller: Caller, size: int) -> Iterator[Timer]:
    key = _create(_cart(size))
    yield caller.timed(lambda: SessionStore(key).aget("cart"), _cart(size))


def create(caller: Caller, size: int) -> Iterator[Timer]:
    cart = _cart(size)
    yield timed(lambda: SessionStore(_create(cart)).get("cart"), cart)


def create_async(caller: Caller, size: int) -> Iterator[Timer]:
    async def create_and_read() -> object:
        session = SessionStore()
        await session.aset("cart", cart)
        await session.asave()
        return await SessionStore(session.session_key).aget("cart")

    cart = _cart(size)
    yield caller.timed(create_and_read, cart)
