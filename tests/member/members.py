"""Embedded members on free loopback ports, with short timeouts."""

from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager

from quorate import AsyncMember, Machine, Member, command, query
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


def create(folder, count=3, machine=None, kind=Member, **settings):
    """Return the members n1, n2, … of a new cluster, not started. Starting one does not wait for the others."""
    peers = {f"n{number}": f"127.0.0.1:{port}" for number, port in enumerate(free_ports(count), 1)}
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


def leader_of(members):
    """Wait until one of the running members leads, and return it."""

    def leader():
        actors = [(member, runtime.actor) for member in members if (runtime := runtime_of(member))]
        return next((member for member, actor in actors if actor is not None and actor.leader == member.name), None)

    return until(leader, "is there a leader")
