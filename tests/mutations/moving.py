"""Deliberate bugs in how members that have moved are found (contract M11)."""

from __future__ import annotations

from .mutation import Mutation, in_actors, in_core

_BOOK = "tests/actors/test_address_book.py"
_ROUTES = "tests/transport_zmq/test_routes.py"


def _in_book(name: str, before: str, after: str, test: str = _BOOK) -> Mutation:
    return Mutation(name, (("actors/address_book.py", before, after),), test)


MOVING = (
    in_actors(
        "a changed address counts at one start only",
        "address_book",
        "            if id not in self.entries or self.entries[id].address != address:\n"
        "                self.entries[id] = Entry(address, counts)\n",
        "            is_news = id not in self.entries or self.entries[id].address != address\n"
        "            self.entries[id] = Entry(address, is_news)\n",
    ),
    in_actors(
        "proven addresses are not passed on",
        "address_book",
        "for of, address in passed if incarnation in (0, of)]",
        "for of, address in passed if False]",
    ),
    _in_book(
        "the first hint is used without a proof",
        "return hints[-1:] if hints and self._is_proven(member, hints[-1]) else hints",
        "return hints[:1]",
    ),
    _in_book(
        "an answer of any incarnation proves an address",
        "self.proofs.get(member, {}).get(address) == self._incarnation(member)",
        "address in self.proofs.get(member, {})",
    ),
    _in_book(
        "the configured address is probed beside a changed entry",
        "dict.fromkeys(found)",
        "dict.fromkeys([*found, self._configuration.addresses.get(member)])",
    ),
    _in_book(
        "a replaced member that still runs gets its successor's messages",
        "if member == self.leader and member in self._led_as:",
        "if member in self._led_as:",
    ),
    _in_book(
        "a vote goes to the incarnation in the log, not to the one that has asked",
        "return self._candidate(member, message.candidate)",
        "return NOWHERE",
    ),
    _in_book(
        "an old list of addresses counts at every start",
        "            if id not in self.entries or self.entries[id].address != address:\n",
        "            if True:\n",
    ),
    _in_book(
        "any other address in the log ends a changed one, though it may be older",
        "address in (entry.address, self._claimed(id))",
        "address != NOWHERE",
    ),
    _in_book(
        "an old configuration without a member ends its changed entry",
        "(is_current and id not in committed.members)",
        "id not in committed.members",
    ),
    _in_book(
        "a member that moved before first contact keeps its old address",
        "bool(configuration.members or self.entries)",
        "bool(configuration.members)",
    ),
    _in_book(
        "a member back at an earlier address trusts the one committed in between",
        "self._started_elsewhere = self.member in self.entries",
        "self._started_elsewhere = False",
    ),
    _in_book(
        "an old committed address overrides a changed one",
        "        if commit_index <= self._last_index:\n",
        "        if False:\n",
    ),
    Mutation(
        "a connection counts as a proof",
        (("transport_zmq/peers/peer.py", "if at in self.proofs)", "if self._used[at].channel.connected)"),),
        _ROUTES,
    ),
    Mutation(
        "a proof outlives its connection",
        (("transport_zmq/peers/peer.py", "if link.answered_by and link.channel.connected}", "if link.answered_by}"),),
        _ROUTES,
    ),
    in_core(
        "two members are given the same address",
        "changes",
        "            if other != member and target.addresses.get(other) == address:\n",
        "            if other != member and configuration.addresses.get(other) == address == other:\n",
        "tests/raft/test_refused_changes.py",
    ),
)
