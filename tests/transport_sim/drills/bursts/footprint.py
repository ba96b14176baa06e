"""Finds leaks: what a replica holds although a restored one with the same state does not need it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from quorate.transport_sim.world.checker_state import InvariantError


def check_footprint(promise: str, used: object, restored: object, spare: Mapping[str, float]) -> None:
    """Compare the sizes of two replicas' containers. `spare` has the surplus allowed for lazily cleaned attributes."""
    for path, surplus in (sizes_in(used) - sizes_in(restored)).items():
        if surplus > max(spare.get(name, 0) for name in path):
            raise InvariantError(promise, f"{'.'.join(path)} holds {surplus} more items than after a restore")


def check_tables(tables: list[object], store: object) -> None:
    """Check that the parts of a store that are freed gradually are all that can grow large. Its history is bounded."""
    for name, part in vars(store).items():
        if name != "_history" and not any(part is table for table in tables) and sizes_in(part).total():
            raise InvariantError("N11", f"after a restore, the old store's {name} would be freed in one step")


def sizes_in(root: object) -> Counter[tuple[str, ...]]:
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
