"""Runs the calls of one replica as transactions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from copy import deepcopy
from enum import Enum, auto
from itertools import islice
from operator import is_
from typing import TYPE_CHECKING, Any

from quorate.actors.runtime.disposal import dispose
from quorate.actors.runtime.native_threads import original
from quorate.actors.runtime.slices import can_pause, holding, without_pauses

from ..containers import PLAIN
from ..encoding import Misfit, Unacceptable
from ..records import Field, Tuples
from .barriers import add_barrier
from .dicts import end_deferral
from .effects import Effects
from .journal import ABSENT, Journal, Step, current, may_defer
from .rules import Admission, RecordRule, Rules, contents_of, reached_from
from .sequences import journal_heaps

if TYPE_CHECKING:
    from ..carried import Carried
    from ..specification import Specification


MAX_SEARCHED = 100_000  # objects; beyond that, checking the whole state is hardly slower


class Unsaveable(Exception):
    """A command or an alarm has stored a value that a snapshot could not save."""


class SawDeleted(BaseException):
    """A call has been undone, because it met an item whose deletion was deferred. Repeat it with `eagerly`."""


def eagerly[T](run: Callable[..., T], *arguments: Any) -> T:
    """Run a call whose deletions take effect at once. Undoing one takes as long as refilling the dict."""
    token = may_defer.set(False)
    try:
        return run(*arguments)
    finally:
        may_defer.reset(token)


class Transaction(Journal):
    """A command or an alarm that is running. Leaving the context undoes it, unless it has been committed."""

    __slots__ = ("_arguments", "_before", "_fields", "_manager", "_token")

    def __init__(self, manager: Transactions, fields: dict[str, Any], arguments: Sequence[Any]) -> None:
        super().__init__()
        self._manager = manager
        self._fields = fields
        self._arguments = arguments
        records = manager.specification.records
        if records and not PLAIN.issuperset(map(type, arguments)):  # now, before the call links them to the state
            self.records = {id(each): (each, None) for each in reached_from(arguments) if type(each) in records}
        self._before = fields.copy()
        self.log((_put_back_fields, fields, None, self._before))
        self._token: Any = current.set(self)

    def __enter__(self) -> Transaction:
        return self

    def __exit__(self, *_: object) -> None:
        if self._token is not None:
            current.reset(self._token)
        if self.steps:
            self.roll_back()
        if self.has_seen_deleted:
            raise SawDeleted

    def commit(self, stored: Specification | None) -> int:
        """Keep the changes; raise `Unsaveable` if a snapshot could not save them.

        Return the checksum of their effect on the fields of `stored`; 0 if that is None.
        """
        current.reset(self._token)
        self._token = None
        if self.has_seen_deleted:
            return 0
        effect = 0
        if stored is not None:
            effects = self._manager.effects
            if effects is None or effects.stored is not stored:
                effects = self._manager.effects = Effects(stored)
            effect = effects.checksum(self, self._fields, self._before, self._arguments)
        fields_fit = _are_same(self._fields, self._before) or self._has_set_only_scalars()
        if self.records or self.unchecked or not fields_fit:
            with without_pauses() if can_pause() else nullcontext():
                self._admit(fields_fit)
        for changed in self.deferring or ():
            end_deferral(changed)
        self.steps.clear()
        return effect

    def _has_set_only_scalars(self) -> bool:
        """Whether the class of each new value in the machine's own fields shows that it fits."""
        before = self._before
        fitting = self._manager.fitting
        for name, value in self._fields.items():
            if value is not before.get(name, ABSENT) and type(value) not in fitting.get(name, ()):
                return False
        return len(self._fields) == len(before)

    def _admit(self, fields_fit: bool) -> None:
        manager = self._manager
        new = set()
        if manager.specification.has_links:
            new = {key for key, (_, values) in self.records.items() if values is None}
        admission = Admission(is_strict=True, new=new)
        self.log((_put_back_rules, admission, None, None))
        if not fields_fit:
            self._admit_fields(admission)
        for record, values in self.records.values():
            try:
                if values is not None:
                    manager.admit_record(record, values, admission)
            except Unsaveable:
                if not self._may_have_removed(record):
                    raise
                manager.check_whole(self._fields, admission)
                return
        for container, changes in self.unchecked.values():
            try:
                container._rule.admit_changes(container, changes, admission)
                admission.finish()
            except Misfit as misfit:
                name = next((name for name, value in self._fields.items() if value is container), "")
                if container._rule.is_certain and (name or not self._may_have_removed(container)):
                    raise _unsaveable_in(container, name, misfit) from None
                manager.check_whole(self._fields, admission)
                return

    def _admit_fields(self, admission: Admission) -> None:
        fields = self._fields
        before = self._before
        for name in sorted(fields.keys() ^ before.keys()):
            problem = Unacceptable("must be a field" if name in fields else "must not be deleted")
            raise _unsaveable(name, problem)
        for name, value in fields.items():
            if value is not before[name]:
                self._manager.admit_field(fields, name, admission)

    def _may_have_removed(self, changed: Any) -> bool:
        """Whether an object may have left the state, alone or inside something else that was replaced or removed."""
        records = self._manager.specification.records
        removed = [value for name, value in self._before.items() if self._fields[name] is not value]
        for each, where, old in islice(self.changes(), 1, None):
            if type(each) in records:  # its step may have saved all fields, changed or not
                kept = set(map(id, contents_of(each)))
                saved = [old] if type(where) is str else contents_of(old)
                removed += [value for value in saved if id(value) not in kept]
            else:
                removed += where, old
        reached = list(islice(reached_from(removed), MAX_SEARCHED))
        return len(reached) == MAX_SEARCHED or any(value is changed for value in reached)


def _put_back_rules(admission: Admission, *_: None) -> None:
    """The contents were found to break the new rule, or were never checked against it."""
    for container, rule in reversed(admission.rebound):
        container._rule = rule


def _unsaveable(what: str, misfit: Misfit) -> Unsaveable:
    return Unsaveable(f"{misfit.describe(what)}; a snapshot could not save that, so correct the code or the annotation")


def _unsaveable_in(container: Any, field: str, misfit: Misfit) -> Unsaveable:
    """Name a container by its field or, if it is nested, by its type: finding its path would take a search."""
    if field:
        return _unsaveable(field, misfit)
    if misfit.where.startswith("[…]"):
        misfit.where = misfit.where.removeprefix("[…]")
        return _unsaveable(f"in a {container._rule.text}, an item", misfit)
    return _unsaveable(f"a {container._rule.text}", misfit)


def _are_same(fields: dict[str, Any], before: dict[str, Any]) -> bool:
    return len(fields) == len(before) and all(map(is_, fields.values(), before.values()))


def _put_back_fields(fields: dict[str, Any], _: None, before: dict[str, Any]) -> None:
    fields.update(before)
    if len(fields) > len(before):
        for name in fields.keys() - before.keys():
            del fields[name]


class _Untracked(nullcontext["_Untracked"]):
    """Stands in for a transaction below `TRANSACTION_LEVEL`, where every change stays."""

    def __enter__(self) -> _Untracked:
        return self

    def commit(self, stored: Specification | None) -> int:
        return 0


_UNTRACKED = _Untracked()


class _Disturbed(BaseException):
    """A query has seen the changes of another thread's query."""


class _Query(Journal):
    """A query that is running. It takes the lock when it first changes something.

    Args:
        is_alone: whether its caller holds the lock.
    """

    __slots__ = ("_is_alone", "_is_writer", "_manager", "_writes")

    def __init__(self, manager: Transactions, is_alone: bool) -> None:
        super().__init__()
        self.log = self._log_first
        self._manager = manager
        self._writes = manager.writes
        self._is_alone = is_alone
        self._is_writer = False
        if manager.writers and not is_alone:
            raise _Disturbed

    @property
    def is_disturbed(self) -> bool:
        """Whether another query has changed something since this one began."""
        return self._manager.writes != self._writes and not self._is_alone

    def _log_first(self, step: Step) -> None:
        manager = self._manager
        manager.lock.acquire()
        if self.is_disturbed:
            manager.lock.release()
            raise _Disturbed
        self._is_writer = self._is_alone = True
        manager.writers += 1
        manager.writes += 1
        self.log = self.steps.extend
        self.log(step)

    def end(self) -> None:
        """Undo the changes."""
        self.log = self.steps.extend  # ends a reference cycle
        if self._is_writer:
            self.roll_back()
            self._is_writer = False
            self._manager.writers -= 1
            self._manager.lock.release()


class Containers(Enum):
    """What the containers in a state are."""

    PLAIN = auto()  # below `TRANSACTION_LEVEL`, so that earlier entries replay exactly as they ran
    MIXED = auto()  # after a change outside a transaction
    CONVERTING = auto()
    JOURNALED = auto()


class Transactions:
    """The transactions of one replica.

    Attributes:
        are_on: whether the feature level makes commands transactions.
        fitting: for each of the machine's fields, the classes whose instances need no check there.
        lock: hold it to read the state outside a call, because a query in another thread may have changed it.
        writers: the number of running queries that have changed something.
        writes: the number of queries that have ever changed something.
    """

    def __init__(self, specification: Specification) -> None:
        self.specification = specification
        self.are_on = True
        self.containers = Containers.MIXED
        self.lock: Any = original("_thread", "RLock")()
        self.effects: Effects | None = None
        self.writers = 0
        self.writes = 0
        self._rules = Rules()
        self.fitting = self._fitting(specification.attributes.values())
        for cls, kind in specification.records.items():
            if not isinstance(kind, Tuples):
                add_barrier(cls, self._fitting(kind.fields), kind.has_accessors)

    def _fitting(self, fields: Iterable[Field]) -> dict[str, frozenset[type]]:
        return {field.attribute: self._rules.of(field.kind).types for field in fields}

    def __deepcopy__(self, memo: dict[int, Any]) -> Transactions:
        """Serve the copy of a machine, whose containers are plain."""
        copy = Transactions(deepcopy(self.specification, memo))
        copy.turn(self.are_on)
        return copy

    def turn(self, is_on: bool) -> None:
        """Follow the feature level. It only falls while the state is still unused, or is about to be replaced."""
        if is_on != self.are_on:
            self.are_on = is_on
            self.containers = Containers.MIXED if is_on else Containers.PLAIN

    def note_outside_change(self) -> None:
        """Note that the state may have gained plain containers."""
        if self.containers is Containers.JOURNALED:
            self.containers = Containers.MIXED

    def begin(self, fields: dict[str, Any], arguments: Sequence[Any], carried: Carried) -> Transaction | _Untracked:
        """Return the context in which a command or an alarm runs."""
        if self.containers is not Containers.JOURNALED:
            if not self.are_on:
                return _UNTRACKED
            self.prepare(fields, carried, may_pause=False)
        return Transaction(self, fields, arguments)

    def prepare(self, fields: dict[str, Any], carried: Carried, may_pause: bool) -> None:
        """Make all containers journaled, if that is due."""
        with holding(self.lock), without_pauses() if can_pause() and not may_pause else nullcontext():
            if self.containers is not Containers.MIXED:
                return
            self.containers = Containers.CONVERTING
            try:
                self._rules = Rules()
                self._convert(fields, carried)
            except BaseException:
                self.containers = Containers.MIXED
                raise
            self.containers = Containers.JOURNALED

    def assign(self, fields: dict[str, Any], values: dict[str, Any], carried: Carried) -> None:
        """Set some fields outside a transaction. This may pause, but only before it changes any."""
        if self.are_on:
            self._convert(values, carried)
            if values.keys() == self.specification.attributes.keys():
                self.containers = Containers.JOURNALED
        fields.update(values)

    def _convert(self, values: dict[str, Any], carried: Carried) -> None:
        """Journal the containers in the values of fields. A wrong value stays, so that a command can correct it."""
        journal_heaps()
        admission = Admission(is_strict=False, new=None)
        for name in [name for name in self.specification.attributes if name in values]:
            self.admit_field(values, name, admission)
        carried.follow(admission.replaced)
        garbage = [admission]
        del admission
        dispose(garbage)

    def check_whole(self, fields: dict[str, Any], begun: Admission) -> None:
        """Complete a commit by admitting the whole state; raise `Unsaveable` if a snapshot could not save it."""
        admission = Admission(is_strict=True, new=None)
        admission.replaced = begun.replaced
        self.containers = Containers.MIXED  # after a rollback, they would remember the wrong rules
        self._rules = Rules()
        for name in self.specification.attributes:
            self.admit_field(fields, name, admission)
        self.containers = Containers.JOURNALED

    def admit_field(self, fields: dict[str, Any], name: str, admission: Admission) -> None:
        """Admit the value of one of the machine's fields."""
        try:
            fields[name] = admission.admit(self._rules.of(self.specification.attributes[name].kind), fields[name])
            admission.finish()
        except Misfit as misfit:
            raise _unsaveable(name, misfit) from None

    def admit_record(self, record: Any, before: tuple[Any, ...], admission: Admission) -> None:
        """Admit the changed fields of a record that is older than the transaction."""
        kind = self.specification.records.get(type(record))
        if kind is None:  # it belongs to another machine, or its class has been replaced
            return
        rule = self._rules.of(kind)
        assert isinstance(rule, RecordRule)
        try:
            rule.admit_contents(record, admission, before)
            admission.finish()
        except Misfit as misfit:
            raise _unsaveable(kind.text if misfit.where else "the state", misfit) from None

    def query(self, fields: dict[str, Any], run: Callable[[], bytes]) -> bytes:
        """Run a query, and undo whatever it has changed.

        Queries run side by side, so that a slow one in the host's thread does not hold up the member's loop. One that
        has overlapped with another's changes runs again, alone.
        """
        try:
            return _answer(_Query(self, is_alone=False), fields, run)
        except _Disturbed:
            pass
        with self.lock:
            return _answer(_Query(self, is_alone=True), fields, run)


def _answer(query: _Query, fields: dict[str, Any], run: Callable[[], bytes]) -> bytes:
    before = fields.copy()
    token = current.set(query)
    try:
        return run()
    finally:
        try:
            current.reset(token)
            if not _are_same(fields, before):
                query.log((_put_back_fields, fields, None, before))
            query.end()
        except BaseException:  # such as Ctrl-C in the middle of the rollback
            query.end()
            raise
        if query.is_disturbed:
            raise _Disturbed
        if query.has_seen_deleted:
            raise SawDeleted
