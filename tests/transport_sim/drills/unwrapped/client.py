"""A client that keeps its session through every deploy, and knows what each answer must be."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from quorate.raft.driver.blocking_queries import WaitFor
from quorate.raft.driver.requests import LINEARIZABLE, Propose, Read
from quorate.raft.errors import NoEffect, OutcomeUnknown, ProposalRefused, ReadFailed
from quorate.raft.machines import kv_commands, kv_history, kv_leases, result_codec, revocations
from quorate.raft.machines.kv import DONE, KeyValue, Result
from quorate.raft.machines.session_commands import in_session, plain, register
from quorate.raft.machines.session_table import APPLIED, REGISTERED
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.typed import MAX_SKEW_MS, START_MS

from .cluster import UnwrappedCluster, UnwrappedHost
from .machines import ADD, Visits

KEY = b"key"
TTL_MS = 1000

_STORE = KeyValue()


class Client:
    """Makes one call at a time.

    Attributes:
        forms: the types in which it may send the store's requests: `bytes` if the cluster began as the store, and
            `StoreBytes` if the store is beside a machine.
    """

    def __init__(self, cluster: UnwrappedCluster) -> None:
        self.forms: list[type[bytes]] = []
        self._cluster = cluster
        self._rng = cluster.rng.fork("client")
        self._session = 0
        self._sequence = 0
        self._last: tuple[bytes, bytes] | None = None  # the last command of the session, and its result
        self._value: bytes | None = None
        self._total = 0
        self._revoked: list[str] = []

    def ask(self, request: Callable[..., object], host: UnwrappedHost | None = None) -> tuple[UnwrappedHost, Any]:
        """Send a request, by default to the leader, until it succeeds; return who has answered, and the result."""
        answers = []

        def reply(asked: UnwrappedHost, outcome: list[object], error: Exception | None, result: object) -> None:
            outcome.append(error)
            if error is None:
                answers.append((asked, result))
            elif not isinstance(error, NoEffect | OutcomeUnknown | ProposalRefused | ReadFailed):
                raise InvariantError("C12", f"a request to {asked} fails with {error!r}")

        def attempt() -> bool:
            if asked := host or self._cluster.leader():
                outcome: list[object] = []
                asked.tell(request(partial(reply, asked, outcome)))
                self._cluster.run(3, lambda: bool(outcome))
            return bool(answers)

        self._cluster.expect("P1", "a request does not succeed", attempt)
        return answers[0]

    def propose(self, data: bytes) -> Any:
        host, reply = self.ask(partial(Propose, data))
        if reply.outcome not in (APPLIED, REGISTERED):
            raise InvariantError("C12", f"{host} does not apply {data!r}: {reply.outcome}, {reply.value}")
        return reply.value

    def call(self, command: bytes) -> bytes:
        """Apply a command in the session, and return its encoded result."""
        self._session = self._session or self.propose(register())
        self._sequence += 1
        data = in_session(self._session, self._sequence, self._sequence, command)
        self._last = data, self.propose(data)
        return self._last[1]

    def retry(self) -> None:
        if self._last is not None and self.propose(self._last[0]) != self._last[1]:
            raise InvariantError("C1", "a retry gets another result after a deploy")

    # The machines

    def add(self) -> int:
        """Call an untyped machine, and return the version that has applied the call."""
        answer: Any = result_codec.decode(self.call(ADD))
        self._count(answer[0])
        return int(answer[1])

    def visit(self) -> int:
        """Like `add`, for a typed machine."""
        scheduler = self._cluster.scheduler
        began_us = scheduler.now_us
        total, version, at_s = _answer("visit", self.call(encoded("visit")))
        self._count(total)
        margin_ms = MAX_SKEW_MS + 1000
        if not began_us / 1000 - margin_ms <= at_s * 1000 - START_MS <= scheduler.now_us / 1000 + margin_ms:
            raise InvariantError("T6", f"now() is {at_s}, which is no member's wall clock")
        host, answer = self.ask(partial(Read, encoded("count"), LINEARIZABLE))
        if _answer("count", answer) != total:
            raise InvariantError("C3", f"a query at {host} misses an acknowledged call")
        return int(version)

    def _count(self, total: int) -> None:
        self._total += 1
        if total != self._total:
            raise InvariantError("C1", f"the machine has counted {total} of {self._total} calls")

    # The store

    def use_store(self) -> None:
        """Change a key. A read, a watch and a command outside the session must then show that."""
        value = b"%d" % self._sequence
        result = _decode(self.call(self._any_form(kv_commands.cas(KEY, self._value, value))))
        if result.outcome != DONE:
            raise InvariantError("C12", f"the store should have {self._value!r}, but answers {result}")
        self._value = value
        host, reply = self.ask(partial(Propose, plain(self._any_form(kv_commands.get(KEY)))))
        found = [_value_in(host, reply.value)]
        host = self._rng.pick(self._cluster.running)
        found.append(self.read(kv_commands.get(KEY), host))
        if found != [value, value]:
            raise InvariantError("C12", f"the store shows {found} instead of {value!r}")
        watch = self._any_form(kv_history.changes(KEY, False, 1))
        if host.store.revision and not _value_in(*self.ask(partial(WaitFor, watch), host)):
            raise InvariantError("C7", f"a watch at {host} shows nothing")

    def read(self, query: bytes, host: UnwrappedHost | None = None) -> Any:
        return _value_in(*self.ask(partial(Read, self._any_form(query), LINEARIZABLE), host))

    def let_lease_expire(self) -> None:
        self.call(self._any_form(kv_leases.grant(TTL_MS)))
        hosts = self._cluster.running
        self._cluster.expect("C6", "a lease does not expire", lambda: not any(each.store.lease_count for each in hosts))

    def revoke_token(self) -> None:
        self._revoked.append(f"token{len(self._revoked)}")
        self.propose(revocations.token_command(revocations.REVOKE, self._revoked[-1]))

    def check_tokens(self, host: UnwrappedHost) -> None:
        if not all(name in host.sessions.revocations for name in self._revoked):
            raise InvariantError("A9", f"{host} accepts a revoked token")

    def _any_form(self, request: bytes) -> bytes:
        return self._rng.pick(self.forms)(request)


def encoded(call: str) -> bytes:
    """Return a call of `Visits`."""
    return Visits._typed.calls[call].encode((), {})


def _answer(call: str, result: bytes) -> Any:
    try:
        return Visits._typed.calls[call].answer(result)
    except Exception as error:
        raise InvariantError("C12", f"all members are ready with the machine, but {call} raises {error!r}") from error


def _decode(result: bytes) -> Result:
    try:
        return _STORE.decode_result(result)
    except (LookupError, ValueError) as error:
        raise InvariantError("C12", f"a request for the store is answered with {result!r}") from error


def _value_in(host: UnwrappedHost, result: Any) -> Any:
    """Return the value of a store's result. Beside a machine it must be encoded, since the machine cannot do that."""
    if isinstance(host.machine, KeyValue):
        return result.value
    if not isinstance(result, bytes):
        raise InvariantError("C12", f"{host} answers a request for the store with {result!r}")
    return _decode(bytes(result)).value
