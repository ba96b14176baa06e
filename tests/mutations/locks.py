"""Deliberate bugs in the lock recipe and in the renewal of its lease (contract C10)."""

from __future__ import annotations

from .mutation import Mutation


def _in(name: str, file: str, before: str, after: str, test: str = "") -> Mutation:
    return Mutation(f"locks: {name}", ((f"quorate/{file}.py", before, after),), test)


LOCKS = (
    _in(
        "one holder too many", "recipes/wait_queue", "if len(ahead) < self._permits:", "if len(ahead) <= self._permits:"
    ),
    _in("a holder does not watch its key", "recipes/wait_queue", "        self.keepalive.watch_key()\n", ""),
    _in(
        "a renewal counts without evidence of the key",
        "client/store/lease_keepalive",
        "return self._required is None or await is_unchanged(calls, *self._required, deadline.left_s)",
        "return True",
    ),
    _in(
        "a holder counts on its lease for too long",
        "client/store/lease_keepalive",
        "SAFE_TTL_FRACTION = 0.95",
        "SAFE_TTL_FRACTION = 1.5",
    ),
    _in(
        "an overwritten key counts as held",
        "client/store/held_keys",
        "if held is not None and event.revision > held.revision:",
        "if held is not None and event.value is None:",
    ),
    _in(
        "a deletion before the watch starts is missed",
        "client/store/held_keys",
        "            for each in self.keys.values():\n                each.in_doubt.set()\n",
        "",
        "tests/recipes/test_recipe_ownership.py",
    ),
)
