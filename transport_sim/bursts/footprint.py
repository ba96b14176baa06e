"""Finds leaks: what a replica holds although a restored one with the same state does not need it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from quorate.transport_sim.world.checker_state import InvariantError


def check_footprint(promise: str, used: object, restored: object, spare: Mapping[str, float]) -> None:
    """Compare the sizes of two replicas' containers. `spare` has the surplus allowed for lazily cleaned attributes."""
    for path, surplus in (_sizes(used) - _sizes(restored)).items():
        if surplus > max(spare.get(name, 0) for name in path):
            raise InvariantError(promise, f"{'.'.join(path)} holds {surplus} more items than after a restore")


def _sizes(root: object) -> Counter[tuple[str, ...]]:
    """Count the items in the containers that an object leads to, by the names of the attributes on the way."""
    sizes: Counter[tuple[str, ...]] = Counter()
    seen = set()
    pending: list[tuple[tuple[str, ...], object]] = [((), root)]
    for path, value in pending:
        if value is None or isinstance(value, bytes | int | tuple) or id(value) in seen:
            continue
        seen.add(id(value))
        if isinstance(value, dict | list | set):
            items = value.values() if isinstance(value, dict) else value
            sizes[path] += sum(not isinstance(item, list) or isinstance(value, dict) for item in items)
            pending += [(path, item) for item in items]
        else:
            names = getattr(value, "__slots__", None) or getattr(value, "__dict__", ())
            pending += [((*path, name), getattr(value, name)) for name in names]
    return sizes
