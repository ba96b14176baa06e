"""The messages that the replicas and the leader exchange during a rollout. Outside one, they send nothing.

Each message carries its sender's whole status, and is sent when that changes and then periodically. So a lost message
does no harm: the next one replaces it.
"""

from __future__ import annotations

from typing import NamedTuple

import msgpack

from .evidence import Outcome

SENDS_PER_TIMEOUT = 4
LIFETIME = 2  # of a message, in election timeouts


class AtFence(NamedTuple):
    """A replica's state at a fence, before the seal.

    Attributes:
        state, results: see `Digest`.
        base_index, contradiction, min_base_index, contradicted_index: see `Trust`.
        has_disagreed: see `ReleaseInForce`.
        recorded, replayed: see `Evidence`.
        accepts_loss: whether its setting accept-changes allows a replay to contradict the recorded results.
    """

    state: bytes
    results: bytes
    base_index: int
    contradiction: tuple[int, str] | None
    has_disagreed: bool
    recorded: tuple[Outcome, ...]
    replayed: tuple[Outcome, ...]
    accepts_loss: bool
    min_base_index: int
    contradicted_index: int


class Report(NamedTuple):
    """A replica's status, which it sends to the leader.

    Attributes:
        code, label: the replica's own release.
        is_leaving: whether it is about to stop.
        is_offered: whether it has replayed its log, and its release has had its first check; see `Fitness`.
        is_certain, is_lost: see `Trust`.
        wants_mark: whether it needs a mark and a seal, because its state is provisional or reads are waiting.
        can_save: whether it can take a snapshot of a certain state.
        objection: why its class could not take the state when it last checked, or "". A holder that is lost gives
            its `ReplayCheck.veto` here.
        fence_index: the fence that it has reached, or 0. The remaining fields belong to that fence.
        has_digest: whether its digest is complete. The report then includes `at_fence`.
        is_saved: whether it has the state that the seal names on disk.
        takes_over: whether it has that state and the plan's target code.
        switch: the command that then puts this code in force, unless it has an objection.
    """

    code: bytes
    label: str
    is_leaving: bool
    is_offered: bool = False
    is_certain: bool = False
    is_lost: bool = False
    wants_mark: bool = False
    can_save: bool = False
    objection: str = ""
    fence_index: int = 0
    has_digest: bool = False
    is_saved: bool = False
    takes_over: bool = False
    at_fence: AtFence | None = None
    switch: bytes = b""


class Plan(NamedTuple):
    """The leader's view of a rollout, which it sends to the replicas. The empty plan ends the rollout.

    Attributes:
        others: the id, code and label of each replica whose code is not in force.
        sources: the replicas that have a certain state, best first.
        dismissed: the replicas that are about to stop, and need not wait for a switch.
        waits_for: what a switch waits for, in words.
        is_switching: whether commands wait for a switch, or for a holder to lead.
        refusal: why no replica can take the state over, or "".
        target: the code to which the leader is switching.
        fence_index, seal_index: the entries of that switch, or 0.
    """

    others: tuple[tuple[str, bytes, str], ...] = ()
    sources: tuple[str, ...] = ()
    dismissed: tuple[str, ...] = ()
    waits_for: str = ""
    is_switching: bool = False
    refusal: str = ""
    target: bytes = b""
    fence_index: int = 0
    seal_index: int = 0


NO_PLAN = Plan()


def encode(message: Report | Plan) -> bytes:
    """Return the content of a `ReleaseNote`."""
    content: bytes = msgpack.packb(message)
    return content


def decode_report(content: bytes) -> Report:
    """Return a report, or raise `ValueError` or `TypeError`."""
    report = Report(*msgpack.unpackb(content, use_list=False))
    return report if report.at_fence is None else report._replace(at_fence=AtFence(*report.at_fence))


def decode_plan(content: bytes) -> Plan:
    """Return a plan, or raise `ValueError` or `TypeError`."""
    return Plan(*msgpack.unpackb(content, use_list=False))
