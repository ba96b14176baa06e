"""The callers' side of an embedded member's calls."""

# ruff: noqa: D103

from __future__ import annotations

from typing import Any

from quorate.client.dispatch import Dispatcher


class _NoCalls(Dispatcher[Any]):
    def __init__(self) -> None:
        pass

    def here(self) -> Any:
        raise NotImplementedError("an embedded member cannot make calls yet")

    def close(self) -> None:
        pass


def member_dispatcher(runtime: Any, machine: Any) -> Dispatcher[Any]:
    return _NoCalls()


def async_member_dispatcher(runtime: Any, machine: Any, loop: Any) -> Dispatcher[Any]:
    return _NoCalls()
