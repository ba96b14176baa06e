"""The member of a stand-in: a command that runs it while no server does. See `quorate.member.guests.stand_in`."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from quorate.actors.runtime.loop import TimedOut
from quorate.actors.storage.ownership import CHARTER
from quorate.actors.supervision.node import NodeActor
from quorate.raft.driver.requests import TransferLeadership
from quorate.raft.errors import QuorateError, UsageError
from quorate.raft.features import MIN_LEVEL
from quorate.transport_zmq.wire.reports import Standing

from .membership.census import Census
from .membership.charter import Record
from .membership.origin import Parts
from .ports import Directory
from .settings import Settings

_NO_SUCCESSOR = Standing.STANDS_IN | Standing.STOPPING
_REMEDY = "start the servers before this command"


def check_directory(directory: Directory) -> None:
    """Raise `UsageError` if a start would create a member, or replace its data."""
    if directory.identity() is None or Record.decode(directory.file(CHARTER).read()).order is not None:
        raise UsageError(f"only a server may create or replace a member's data; {_REMEDY}")


def check_node(settings: Settings, node: NodeActor) -> None:
    """Raise `UsageError` unless a node that has not run yet can resume without making the command's code count."""
    configuration = node.configuration
    if not node.cluster or settings.name not in configuration.members:
        raise UsageError(f"it is not part of a cluster, and a command never creates or joins one; {_REMEDY}")
    if configuration.feature_level < MIN_LEVEL:
        raise UsageError(f"its data is from an earlier release of Quorate, which only a server may upgrade; {_REMEDY}")
    if settings.machine_class is not None and not node.is_typed:
        raise UsageError(f"only for a subclass of Machine does the log say which code may apply it; {_REMEDY}")


async def pass_on_leadership(parts: Parts, census: Census) -> None:
    """Leave the lead to a server as soon as there is one: a stand-in runs no leader-only jobs, and ends no deploy."""
    node = parts.actor
    name = parts.settings.name
    timeout_s = parts.settings.election_timeout_ms / 1000
    while True:
        asked_s = parts.loop.now_s()
        others = [id for id in node.configuration.voters if id != name and node.configuration.may_lead(id)]
        if node.leader == name:
            for id in others:
                census.ask(id)
        await parts.loop.sleep(timeout_s / 2)
        answers = {id: heard for id, heard in census.answers.items() if id in others and heard.at_s >= asked_s}
        servers = [id for id, heard in answers.items() if not heard.report.standing & _NO_SUCCESSOR]
        if servers and node.leader == name and not node.is_working:
            outcome = parts.loop.future()
            parts.supervisor.tell(partial(TransferLeadership, servers[0]), outcome.answer)
            with suppress(QuorateError, TimedOut):
                await parts.loop.outcome(outcome, timeout_s)
