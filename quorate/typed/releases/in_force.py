"""The release in force, and what the entries of a switch do to one replica."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, Protocol

from quorate.actors.log import logger

from ..safety.checksums import Checksums, by_field, difference, fields_table
from ..specification import Specification
from .entries import Mark, Seal, Switch, decode
from .names import PYTHON, Name
from .trust import Authoritative, Certain, Contradicted, Contradiction, Trust, Vetoing

if TYPE_CHECKING:
    from quorate.raft.machines.protocols import DigestPolicy

LARGE_CHUNK_BYTES = 16 << 10
MAX_STEP_CHUNKS = 6  # take about as long as a slice

_OVERRULED = (
    "while this member was away, another release of {} took over by replaying entries {} to {}, and that replay has "
    "changed {}; this member discards its own state, and takes the cluster's. Check that data, and in future deploys "
    "stop members with close(), which hands their state over"
)


class State(Protocol):
    """What the entries need of a machine's `Hooks`."""

    checksums: Checksums

    @property
    def layout(self) -> int: ...

    def digested(self) -> Iterator[bytes]: ...

    def offer(self) -> bytes: ...

    def switch(self, offer: bytes) -> None: ...


class Digest:
    """The checksums of a state at a `Mark`.

    The constructor captures the state. `advance` then reads the capture step by step, between other work.

    The periodic comparison of replicas ignores time zones and shared references. A digest reads a real snapshot
    instead (see `Hooks.digested`), because those may be the only things that an edit of the code has changed.

    Attributes:
        state: the table of the fields; None until it is complete, and empty if the state cannot be read.
        results: see `Seal.results`.
    """

    def __init__(self, state: State, mark_index: int) -> None:
        self.mark_index = mark_index
        self.state: bytes | None = None
        self.results = state.checksums.results_table() + state.checksums.of_replies()
        self._layout = state.layout
        self._fields: dict[str, int] = {}
        # This must not refer back to the digest: in a cycle, an abandoned capture would stay frozen with the state.
        self._chunks = by_field(state.digested(), self._fields)
        self.advance()

    def advance(self) -> None:
        """Read the next chunk; or a few large ones, so that a large state needs fewer iterations of the loop."""
        if self.state is not None:
            return
        try:
            for _ in range(MAX_STEP_CHUNKS):
                if len(next(self._chunks)) < LARGE_CHUNK_BYTES:
                    break
        except StopIteration:
            self.state = fields_table(self._layout, self._fields)
        except Exception:  # a trial reports why the state cannot be saved
            self.state = b""

    def finish(self) -> bytes:
        """Read the rest, and return `state`."""
        while self.state is None:
            self.advance()
        return self.state


class ReleaseInForce:
    """One replica's view of the release in force. The package's docstring defines the terms.

    Attributes:
        code, label: the code and the label in the last `Switch`; empty before the first.
        switches: how often the code in force has changed.
        is_foreign: whether this replica's class is not the code in force.
        trust: how far the state can be trusted.
        ran_index: the last entry that this class has run while it was not in force, since the last restore.
        has_disagreed: whether a check has failed while this class was not in force. A transfer does not reset this.
        digest: the digest for the last `Mark`, if this replica has computed it.
        digest_policy: None for a copy of a member's replica, which computes a digest only at a fence.
        restores: counts the restores, after which a copy of this replica is out of date.
        was_ready: whether this member has been ready since it started.
    """

    trust: Trust

    def __init__(self, own: Specification) -> None:
        self._own = own
        self.digest_policy: DigestPolicy | None = None
        self.restores = 0
        self.was_ready = False
        self.has_disagreed = False
        self.restore(None)

    @cached_property
    def own(self) -> Name:
        """The name of this replica's release; see `Hooks.name_release`. Until that is called, only the class counts."""
        return Name(self._own.machine)

    @property
    def own_code(self) -> bytes:
        """The code by which the log knows that name."""
        return self.own.code

    def own_switch(self, state: State) -> Switch:
        """Return the entry that puts this class in force."""
        return Switch(self.own_code, self.own.label or "", PYTHON, self.own.queries, state.offer())

    def is_own_query(self, name: str) -> bool:
        """Whether the code in force lacks one of this class's queries, or is known to have another form of it."""
        own = self.own.queries.get(name)
        theirs = self._queries.get(name)
        if own is None or not self.is_foreign:
            return False
        return theirs is None or (self._python == PYTHON and theirs != own)

    def own_queries(self) -> list[str]:
        """Return the names of the queries for which `is_own_query` is true."""
        return list(filter(self.is_own_query, self.own.queries)) if self.is_foreign else []

    # Snapshots

    def saved(self) -> list[Any]:
        """Return the replicated state."""
        return [self.code, self.label, self._python, self._queries, self.switches]

    def restore(self, saved: list[Any] | None) -> None:
        """Continue from a snapshot. Only certain states are saved."""
        self._adopt(*saved or (b"", "", "", {}, 0))
        self.restores += 1
        self.ran_index = 0
        self.digest: Digest | None = None
        self._trust()

    def _adopt(self, code: bytes, label: str, python: str, queries: dict[str, bytes], switches: int) -> None:
        self.code = code
        self.label = label
        self._python = python
        self._queries = queries
        self.switches = switches
        self.is_foreign = bool(code) and not self.own.matches(code)

    # The transitions of `trust`

    def ran(self, index: int) -> None:
        """Record that this class has run a command, an alarm or a migration, although it is not in force."""
        self.ran_index = index
        self.trust = self.trust.doubted(index)

    def contradict(self, index: int, what: str) -> None:
        """Record that the state is wrong as of an entry."""
        self.trust = self.trust.contradicted(Contradiction(index, what))
        self.has_disagreed = True

    def veto(self, index: int, what: str) -> None:
        """Record that this holder's replay of an entry differs from its own record of it."""
        self.trust = Vetoing(index - 1, "", Contradiction(index, what), index)

    @property
    def title(self) -> str:
        """The name of the release in force, for messages; "" before the first switch."""
        code = f"code {self.code.hex()}" if self.code else ""
        return f"{self.label} ({code})" if self.label else code

    def diverge(self, index: int, what: str) -> None:
        """Record that the state differs from the majority's. When that began is unknown, so no entry is trusted."""
        self.contradict(index, what)
        self.trust.base_index = 0

    def _trust(self) -> None:
        self.trust = Certain() if self.is_foreign else Authoritative()

    # Entries

    def apply(self, state: State, payload: bytes, index: int) -> None:
        """Apply a `RELEASE` entry. Every replica ignores one that is malformed."""
        entry = decode(payload)
        if isinstance(entry, Mark):
            is_wanted = self.digest_policy is not None and self.digest_policy.wants_digest(index)
            self.digest = Digest(state, index) if is_wanted else None
        elif isinstance(entry, Seal):
            self._seal(state, entry, index)
        elif isinstance(entry, Switch):
            self._switch(state, entry, index)

    def digest_at(self, mark_index: int) -> Digest | None:
        """Return the digest for a `Mark`, if this replica has begun one."""
        return self.digest if self.digest is not None and self.digest.mark_index == mark_index else None

    def _is_judged_by(self, seal: Seal) -> bool:
        """Whether this replica must compare its state with a seal.

        A seal that adopts a replay binds every replica. Any other seal is only for provisional states that are not yet
        known to be wrong. If two holders differ, either may be at fault, so a majority decides, and not the one that
        made the seal.
        """
        return bool(seal.replayed_by) or not isinstance(self.trust, Certain | Contradicted)

    def _seal(self, state: State, seal: Seal, index: int) -> None:
        digest = self.digest_at(seal.mark_index)
        if not self._is_judged_by(seal) or (digest is None and not seal.is_fence):
            return
        # `finish` may pause. Hide the digest, so that nothing reads it meanwhile, or after this entry is abandoned.
        self.digest = None
        digest = digest or Digest(state, seal.mark_index)
        own = digest.finish()
        self.digest = digest
        if not self._is_judged_by(seal):
            return  # a result has contradicted the state during a pause
        if seal.state:
            agrees = seal.matches(own, digest.results)
        else:
            agrees = self.own.matches(seal.replayed_by) and self.trust.base_index == seal.base_index
        if agrees:
            self._trust()
            if self.ran_index > seal.mark_index:
                self.trust = self.trust.doubted(seal.mark_index + 1)
            return
        what = difference(own, seal.state, other="")
        if what and self.trust.is_certain:
            logger.error(_OVERRULED, self._own.machine.name, seal.base_index + 1, seal.mark_index, what)
        self.trust = self.trust.lost(index, what if seal.replayed_by else self.trust.unconfirmed)
        if what and not seal.replayed_by and self._own.machine.comparable:
            self.contradict(seal.mark_index, what)

    def _switch(self, state: State, switch: Switch, index: int) -> None:
        try:
            state.switch(switch.schema)
        except ValueError:
            return
        is_first = not self.code
        switches = self.switches if is_first or switch.code == self.code else self.switches + 1
        self._adopt(switch.code, switch.label, switch.python, switch.queries, switches)
        if self.trust.is_certain:
            self._trust()
        self.has_disagreed &= self.is_foreign
        if is_first and self.is_foreign:
            self.ran(index)  # this class has made the initial state, or applied the earlier entries
        if is_first and isinstance(self.trust, Contradicted):
            self.trust = replace(self.trust, min_base_index=index)
        if self.trust.unconfirmed:
            self.contradict(index, self.trust.unconfirmed)
