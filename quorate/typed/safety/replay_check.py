"""Checks a restarted member's replay against its notes (contract T5).

A restarted member rebuilds its state by replaying its log. If the code, or something that it reads, has changed, the
replay may silently give another state than the one that callers saw. So the member checks it against the outcomes and
the digest that it has noted; see `notebook.py`.

What happens if the replay contradicts the notes depends on the member's code:

- The code in force is refused. An unchanged name is no excuse, because it misses data files, cached settings and much
  else. The one exception is a command that merely returns the time or a random value; see `second_replay.py`.
- Other code is expected to differ. The replica gives its state up, and fetches one from its peers, if it has any; see
  `typed/releases/`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Any

from quorate.actors.accepted_changes import RESULTS, SKIPPED
from quorate.actors.errors import ReplayDiffers
from quorate.actors.log import logger
from quorate.raft.members.poll import other_replicas

from ..releases.entries import Switch, backwards
from .notebook import CODE, DIGEST, ENTRY
from .second_replay import SecondReplay

if TYPE_CHECKING:
    from quorate.raft.entries import Entry
    from quorate.raft.machines.protocols import TypedMachine
    from quorate.raft.machines.sessions import SnapshotSessionMachine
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
        make_spare: returns a replica in its initial state.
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
        make_spare: Callable[[], SnapshotSessionMachine],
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
        newest = node.snapshots.newest
        has_outcomes = max(self._expected, default=0) > (0 if newest is None else newest.index)
        self._second = SecondReplay(make_spare) if has_outcomes else None

    def _noted(self) -> Iterator[tuple[int, int]]:
        """Yield the index and term of each entry that has an outcome or a digest to check."""
        for index, (term, _) in self._expected.items():
            yield index, term
        if digest := self._notebook.get(DIGEST):
            yield ENTRY.unpack_from(digest)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Restore the state from a snapshot."""
        self._unwritten.clear()  # they may be provisional, and the snapshot covers them
        self._machine.restore(chunks if self._second is None else self._second.record_snapshot(chunks))

    def apply(self, entry: Entry) -> Any:
        """Apply an entry of the replay, and check its result.

        Raises:
            ReplayDiffers: the result or the state contradicts the notes, and the user has not accepted that.
        """
        self._foresight.follow_truncation()
        count = len(self._unwritten)
        reply = self._machine.apply(entry)
        outcomes = self._unwritten[count:]  # several, if `first_machine` starts over
        del self._unwritten[count:]  # a refused outcome must not be noted
        if self._second is not None:
            self._second.record(entry)
        if self._check(entry, (self._typed.checksums.command, outcomes[-1]) if outcomes else None):
            self._withheld += outcomes
        if entry.index >= self._last_noted:
            self._compare_replays(entry.index)
            if entry.index >= self._stored_index:
                self._release_results()
        return reply

    def _release_results(self) -> None:
        """Queue the results that the replay has held back, so that they are written to the notes.

        They are held back until the class has passed the replay. The notes of a refused class would contradict the
        previous release, and keep that from starting too.
        """
        self._unwritten += self._withheld
        self._withheld.clear()

    def _check(self, entry: Entry, latest: tuple[str, int] | None) -> bool:
        """Check an entry that this member may have applied before; return whether its result must be noted."""
        digest = self._notebook.get(DIGEST) or b""
        if digest.startswith(ENTRY.pack(entry.index, entry.term)):
            self._contradict(entry.index, self._typed.state_difference(digest[ENTRY.size :]))
        skipped = self._typed.take_skipped()
        term, checksum = self._expected.pop(entry.index, (0, 0))
        if latest is not None and not self._release.trust.is_certain:
            if term == entry.term and checksum != latest[1]:
                self._contradict(entry.index, self._what_differs(entry.index, latest[0]))
            self._evidence.add_replayed([(entry.index, entry.term, latest[1])])
            return False
        if latest is not None and term == entry.term:
            if checksum == latest[1]:
                return False
            if self._is_unrepeatable(latest[0], checksum, latest[1]):
                self._warn_of_unrepeatable(latest[0])
                return False
            self._contradict(entry.index, self._what_differs(entry.index, skipped or latest[0]))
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

    def _what_differs(self, index: int, command: str) -> str:
        """Describe a result that contradicts its note. The replica may know which part its class lacks for the call."""
        known_index, what = self._release.trust.contradiction or (0, "")
        if known_index == index:
            return what
        if not command:
            return "the result of a call that the class rejects"
        lacked = self._typed.schema.lacked_by(command)
        return f"the result of {command} (the class lacks {lacked})" if lacked else f"the result of {command}"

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

    @property
    def _has_code_changed(self) -> bool:
        if self._release.code:
            return not self._release.trust.is_certain
        return self._notebook.get(CODE) != self._release.own_code

    def _is_unrepeatable(self, command: str, noted: int, replayed: int) -> bool:
        """Whether the last command's result differs from its note only because it holds the time or a random value.

        To find out, this runs the command once more, on a spare replica; see `second_replay.py`.
        """
        if self._second is None or self.accepts_results:
            return False
        if self._has_code_changed:
            return False  # the time in a result could hide what the edit has changed
        # A call that succeeds in one run, and not in another, has changed more than its result.
        if self._typed.is_verdict(command, noted) or self._typed.is_verdict(command, replayed):
            return False
        second = self._second.last_outcome()
        if second.checksum is None or self._typed.is_verdict(command, second.checksum):
            return False
        # Two runs may agree by chance, as on today's date, so also accept a command that reads the clock or randomness.
        return second.checksum != replayed or second.reads_clock_or_randomness

    def _warn_of_unrepeatable(self, command: str) -> None:
        if command not in self._contradicted:
            self._contradicted.add(command)
            logger.bind(nondeterministic=command).warning(
                "the replay changes the result of {} in {}, because that command is not deterministic, so its effect "
                "cannot be checked; use self.now(), self.uuid() or self.random(), or take the value as an argument",
                command,
                self._typed.name,
            )

    def _compare_replays(self, index: int) -> None:
        """End the second replay, and compare its state with the first one's.

        If they differ, a command has not only returned the time or a random value, but also stored it. The replayed
        state is then not the one that callers saw, which counts as a contradiction.
        """
        second = self._second
        self._second = None
        if second is not None and second.has_run:
            table = second.fields_table()
            second.discard()
            self._contradict(index, self._typed.state_difference(table))

    def _contradict(self, index: int, what: str) -> None:
        if not what:
            return
        is_provisional = not self._release.trust.is_certain or self._precedes_other_code()
        if is_provisional and self._may_fetch and other_replicas(self._node):
            is_first = not self._release.trust.contradiction
            self._release.contradict(index, what)
            if is_first and (why := self.why_no_transfer()):
                logger.error("{}", why)
            return
        if not self.accepts_results:
            cause = self._release.trust.contradiction or (index, what)
            raise self._replay_differs(*cause)
        if what not in self._contradicted:
            self._contradicted.add(what)
            logger.error("replaying entry {} changes {} in {}; accept-changes allows it", index, what, self._typed.name)

    def _replay_differs(self, index: int, what: str) -> ReplayDiffers:
        unsaveable = self._unsaveable.problem
        return ReplayDiffers(
            self._typed.name, index, what, has_code_changed=self._has_code_changed, unsaveable=unsaveable
        )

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
        if self._second is not None:
            self._second.discard()
        self.is_replaying = False
        self._expected.clear()
        self._second = None
        self._release_results()
        return bool(self._contradicted)

    def forget_state(self) -> None:
        """Drop the outcomes and the digest that have come from a state which has diverged."""
        self._withheld.clear()
        self._notebook.forget_state()
