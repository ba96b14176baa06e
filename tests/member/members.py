"""Embedded members on free loopback ports, with short timeouts."""

import json
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager

from quorate import AsyncMember, Machine, Member, command, query
from quorate.actors.runtime import background
from tests.support.daemons import free_ports
from tests.support.waiting import T, until

__all__ = ["QUICK", "Flags", "T", "async_running", "create", "leader_of", "running"]

QUICK = {"election_timeout_ms": 400, "heartbeat_interval_ms": 40, "stop_timeout_ms": 1000}


class Flags(Machine):
    flags: dict[str, bool]

    @command
    def set(self, name: str, value: bool) -> None:
        self.flags[name] = value

    @query
    def get(self, name: str) -> bool | None:
        return self.flags.get(name)

    @query
    def all(self) -> dict[str, bool]:
        return self.flags


def free_peers(count):
    return {f"n{number}": f"127.0.0.1:{port}" for number, port in enumerate(free_ports(count), 1)}


def create(folder, count=3, machine=None, kind=Member, **settings):
    """Return the members n1, n2, … of a new cluster, not started. Starting one does not wait for the others."""
    peers = free_peers(count)
    settings = {**QUICK, "wait_ready": False, "peers": peers, **settings}
    return [kind(machine, name=name, data_dir=folder / name, **settings) for name in peers]


@contextmanager
def running(members):
    """Start members, wait until all are ready, and close them at the end."""
    with ExitStack() as stack:
        for member in members:
            stack.enter_context(member)
        for member in members:
            member.wait_until_ready(T)
        yield members


@asynccontextmanager
async def async_running(members):
    """Like `running`, for members that were created with `kind=AsyncMember`."""
    assert all(isinstance(member, AsyncMember) for member in members)
    async with AsyncExitStack() as stack:
        for member in members:
            await stack.enter_async_context(member)
        for member in members:
            await member.wait_until_ready(T)
        yield members


def runtime_of(member):
    return member._lifecycle.runtime


def peers_of(member):
    return member._lifecycle.settings.peers


def configuration_of(member):
    """The committed configuration, as a running member knows it."""
    return background.call(lambda: runtime_of(member).actor.committed[1])


def ready(*members):
    """Wait until members are ready, and return the first."""
    for member in members:
        until(lambda member=member: member.ready, lambda member=member: f"{member.name}: {member.why_not_ready}")
    return members[0]


def bound(member, *names):
    """Wait until a member knows that exactly these are the voters, each with a disk; return their incarnations."""

    def incarnations():
        known = configuration_of(member)
        return {*known.voters} == {*known.incarnations} == {*names} and not known.outgoing and known.incarnations

    return until(incarnations, lambda: f"are the voters {names}: {configuration_of(member)}")


def says(member, text):
    """Wait until a member gives a reason for not being ready, and return all of it."""

    def matching():
        reason = member.why_not_ready or ""
        return text in reason and reason

    return until(matching, lambda: f"does {member.name} say {text!r}: {member.why_not_ready}")


def line_with(logged, text):
    """Wait until a text is logged, and return its line."""
    return until(lambda: next((line for line in logged if text in line), None), lambda: f"{text}: {logged[-20:]}")


def origin_has(field, *directories):
    """Wait until a field is set in the file `origin` of data directories. Members write it in the background."""
    files = [directory / "origin" for directory in directories]
    until(lambda: all(file.exists() and json.loads(file.read_bytes())[field] for file in files), f"is {field} stored")


def leader_of(members):
    """Wait until one of the running members leads, and return it."""

    def leader():
        actors = [(member, runtime.actor) for member in members if (runtime := runtime_of(member))]
        return next((member for member, actor in actors if actor is not None and actor.leader == member.name), None)

    return until(leader, "is there a leader")
