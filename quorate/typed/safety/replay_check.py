"""Checks a restarted member's replay against its notes (contract T5).

A restarted member rebuilds its state by replaying its log. If the code, or something that it reads, has changed, the
replay may silently give another state than the one that callers saw. So the member checks it against the outcomes and
the digest that it has noted; see `notebook.py`.

What happens if the replay contradicts the notes depends on the member's code:

- Other code is expected to differ. The replica gives its state up, and fetches one from its peers; see
  `typed/releases/`.
- The code in force differs if it reads something that a release's name does not cover, such as a file. That may be so
  on every holder, so the replica takes only the state of a majority that has no such complaint. A result alone may
  differ, since the same effects give the same state.

A replica without peers is refused in both cases.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Any

from quorate.actors.accepted_changes import RESULTS, SKIPPED
from quorate.actors.errors import ReplayDiffers
from quorate.actors.log import logger
from quorate.raft.features import TRANSACTION_LEVEL
from quorate.raft.members.poll import other_replicas

from ..releases.entries import Switch, backwards
from ..releases.trust import Vetoing
from .checksums import RESULT_BITS, differing_part
from .notebook import DIGEST, ENTRY

if TYPE_CHECKING:
    from quorate.raft.entries import Entry
    from quorate.raft.machines.protocols import TypedMachine
    from quorate.raft.node import Node

    from ..releases.evidence import Evidence
    from .foresight import Foresight
    from .notebook import Notebook
    from .unsaveable import Unsaveable


class ReplayCheck:
    """Applies the entries of a replay, and checks them.

    Args:
        machine: the typed machine's `SessionMachine`, or a wrapper of it.
        accepted: the losses that the user has accepted, from `actors.accepted_changes`.
        may_fetch: whether the replica belongs to a running member, which can fetch the state of its peers.

    Attributes:
        is_replaying: whether entries are still checked against the notes. Such a check may read the whole state.
    """

    def __init__(
        self,
        node: Node,
        machine: Any,
        typed: TypedMachine,
        notebook: Notebook,
        evidence: Evidence,
        foresight: Foresight,
        unsaveable: Unsaveable,
        accepted: Collection[str],
        may_fetch: bool,
    ) -> None:
        assert typed.checksums.outcomes is not None
        self.is_replaying = True
        self._node = node
        self._machine = machine
        self._typed = typed
        self._release = typed.release
        self._unwritten = typed.checksums.outcomes
        self._notebook = notebook
        self._evidence = evidence
        self._foresight = foresight
        self._unsaveable = unsaveable
        self._accepted = accepted
        self._may_fetch = may_fetch
        self._stored_index = node.log.last_index
        self._expected = notebook.found
        self._withheld: list[int] = []  # outcomes from a replay that may yet be refused
        self._contradicted: set[str] = set()  # what the replay has changed, without being refused
        self._saw_skipped = False
        # After a power failure the notes may go further than the log, and the leader sends those entries again.
        lost = ((term, index) for index, term in self._noted() if index > self._stored_index and term <= node.term)
        self._last_lost = max(lost, default=None)
        self._last_noted = max((index for index, _ in self._noted()), default=0)

    def _noted(self) -> Iterator[tuple[int, int]]:
        """Yield the index and term of each entry that has an outcome or a digest to check."""
        for index, (term, _) in self._expected.items():
            yield index, term
        if digest := self._notebook.get(DIGEST):
            yield ENTRY.unpack_from(digest)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Restore the state from a snapshot."""
        self._unwritten.clear()  # they may be provisional, and the snapshot covers them
        self._machine.restore(chunks)

    def apply(self, entry: Entry) -> Any:
        """Apply an entry of the replay, and check its outcome.

        Raises:
            ReplayDiffers: the outcome or the state contradicts the notes, and the user has not accepted that.
        """
        self._foresight.follow_truncation()
        count = len(self._unwritten)
        reply = self._machine.apply(entry)
        outcomes = self._unwritten[count:]  # several, if `first_machine` starts over
        del self._unwritten[count:]  # a refused outcome must not be noted
        if self._check(entry, outcomes[-1] if outcomes else None):
            self._withheld += outcomes
        if entry.index >= max(self._last_noted, self._stored_index):
            self._release_results()
        return reply

    def _release_results(self) -> None:
        """Queue the results that the replay has held back, so that they are written to the notes.

        They are held back until the class has passed the replay. The notes of a refused class would contradict the
        previous release, and keep that from starting too.
        """
        self._unwritten += self._withheld
        self._withheld.clear()

    def _check(self, entry: Entry, replayed: int | None) -> bool:
        """Check an entry that this member may have applied before; return whether its outcome must be noted."""
        digest = self._notebook.get(DIGEST) or b""
        if digest.startswith(ENTRY.pack(entry.index, entry.term)):
            self._contradict(entry.index, self._typed.state_difference(digest[ENTRY.size :]))
        skipped = self._typed.take_skipped()
        term, noted = self._expected.pop(entry.index, (0, 0))
        is_certain = self._release.trust.is_certain
        if replayed is not None and term == entry.term:
            if noted != replayed and not self._has_same_effect(entry, noted, replayed):
                command = skipped or self._typed.checksums.command
                self._contradict(entry.index, self._what_differs(entry.index, command, differing_part(noted, replayed)))
            elif is_certain:
                return False
        if replayed is not None and not is_certain:
            self._evidence.add_replayed([(entry.index, entry.term, replayed)])
            return False
        if skipped and entry.index <= self._stored_index and not (self.has_skipped or SKIPPED in self._accepted):
            self._saw_skipped = True
            logger.error(
                "{} has skipped entry {}, a call of {} that its class cannot run; if that call once worked, its effect "
                "is lost: start the release that wrote the log. Until you do, or set accept-changes to skipped, this "
                "member keeps the cluster's feature level from rising",
                self._typed.name,
                entry.index,
                skipped,
            )
        return self._release.trust.is_certain

    def _has_same_effect(self, entry: Entry, noted: int, replayed: int) -> bool:
        """Whether the code in force has changed only a result, as a set's order or the real time in it would."""
        if self._foresight.level_at(entry.index) < TRANSACTION_LEVEL or not self._release.trust.is_authoritative:
            return False
        if noted >> RESULT_BITS != replayed >> RESULT_BITS:
            return False
        command = self._typed.checksums.command
        if command not in self._contradicted:
            self._contradicted.add(command)
            logger.bind(nondeterministic=command).warning(
                "the replay changes the result of {} in {}, but not its effect, so a retry may get another answer; "
                "sort a set before you return its items, and use self.now(), self.uuid() or self.random()",
                command,
                self._typed.name,
            )
        return True

    def _what_differs(self, index: int, command: str, part: str) -> str:
        """Describe an outcome that contradicts its note. The replica may know what its class lacks for the call."""
        known_index, what = self._release.trust.contradiction or (0, "")
        if known_index == index:
            return what
        if not command:
            return "the result of a call that the class rejects"
        lacked = self._typed.schema.lacked_by(command)
        return f"the {part} of {command}" + (f" (the class lacks {lacked})" if lacked else "")

    @property
    def has_skipped(self) -> bool:
        """Whether the replay has skipped a call, and that still matters.

        It stops mattering once a schema is in force, because all members have then accepted the entries before it.
        """
        return self._saw_skipped and self._typed.schema.schema is None

    @property
    def accepts_results(self) -> bool:
        """Whether the user has allowed a replay to contradict the notes."""
        return RESULTS in self._accepted or self._typed.schema.accepts_any

    def _contradict(self, index: int, what: str) -> None:
        if not what:
            return
        is_provisional = not self._release.trust.is_certain or self._precedes_other_code()
        has_peers = self._may_fetch and other_replicas(self._node)
        if is_provisional and has_peers:
            is_first = not self._release.trust.contradiction
            self._release.contradict(index, what)
            if is_first and (why := self.why_no_transfer()):
                logger.error("{}", why)
            return
        if not self.accepts_results:
            if not (has_peers and self._release.code):
                raise self._replay_differs(*self._release.trust.contradiction or (index, what))
            self._release.veto(index, what)
            logger.error("this member takes the state from a healthy majority, if there is one. If not: {}", self.veto)
            return
        if what not in self._contradicted:
            self._contradicted.add(what)
            logger.error("replaying entry {} changes {} in {}; accept-changes allows it", index, what, self._typed.name)

    def _replay_differs(self, index: int, what: str) -> ReplayDiffers:
        release = self._release
        is_holder = bool(release.code) and (release.trust.is_authoritative or isinstance(release.trust, Vetoing))
        return ReplayDiffers(
            self._typed.name,
            index,
            what,
            has_code_changed=not is_holder,
            wanted=release.title,
            unsaveable=self._unsaveable.problem,
        )

    @property
    def veto(self) -> str:
        """Why this holder must not take the state of a minority, or ""."""
        trust = self._release.trust
        return str(self._replay_differs(*trust.contradiction)) if isinstance(trust, Vetoing) else ""

    def why_no_transfer(self) -> str:
        """Return the refusal of a new release that waits for a state which no replica can save, or ""."""
        release = self._release
        if release.trust.contradiction is None or release.was_ready or not self._unsaveable.problem:
            return ""
        return str(self._replay_differs(*release.trust.contradiction))

    def _precedes_other_code(self) -> bool:
        """Whether the replay has yet to reach the first switch, which names other code than this class."""
        if self._release.code or self.accepts_results:
            return False
        codes = [each.code for _, each in backwards(self._node.log) if isinstance(each, Switch)]
        return bool(codes) and codes[-1] != self._release.own_code

    def is_verified(self) -> bool:
        """Whether the class has replayed the stored log, and so has passed every note and every schema in it."""
        log = self._node.log
        self._stored_index = min(self._stored_index, log.last_index)  # entries after a truncation are not a replay
        if self._last_lost and (log.term_at(log.applied_index) or 0, log.applied_index) < self._last_lost:
            return False
        return log.applied_index >= self._stored_index and self._node.snapshots.restoring is None

    def check_end(self) -> None:
        """Raise `ReplayDiffers` if the replay has failed in a way that only its end shows."""
        contradiction = self._release.trust.contradiction
        if contradiction is not None and not self._release.code:  # the first switch was truncated
            raise ReplayDiffers(self._typed.name, *contradiction)
        self._foresight.follow_truncation()

    def end(self) -> bool:
        """Check no more entries; return whether the replay has changed something, which a snapshot should settle."""
        self.is_replaying = False
        self._expected.clear()
        self._release_results()
        return bool(self._contradicted)

    def forget_state(self) -> None:
        """Drop the outcomes and the digest that have come from a state which has diverged."""
        self._withheld.clear()
        self._notebook.forget_state()
