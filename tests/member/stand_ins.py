"""Hosts whose commands may stand in for their servers."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace

import pytest

from quorate import Machine, Member, command, query
from tests.member.members import QUICK, free_peers, ready


def release(step):
    """Return a release of one machine, whose calls and alarms add `step`."""

    class Till(Machine):
        total: int
        rung: list[int]

        @command
        def add(self) -> int:
            self.total += step
            return self.total

        @command
        def ring_after(self, delay_ms: int) -> None:
            self.alarm(delay_ms, self.ring)

        def ring(self) -> None:
            self.rung.append(step)

        @query
        def rings(self) -> list[int]:
            return self.rung

    return Till


OLD, NEW, STRAY = release(1), release(10), release(100)


class Site:
    """Hosts whose servers and commands are members of this process."""

    def __init__(self, folder, stack):
        self.settings = {}
        self._folder = folder
        self._stack = stack

    def create(self, count, machine=None, **settings):
        """Bootstrap a cluster, and return its servers."""
        self.settings = {"peers": free_peers(count)}
        return self.serve(*self.settings["peers"], machine=machine, **settings)

    def serve(self, *names, machine=None, **settings):
        servers = [self.server(name, machine, **settings) for name in names]
        ready(*servers)
        return servers

    def server(self, name, machine=None, **settings):
        return self._stack.enter_context(self._member(name, machine, settings))

    def command(self, name, machine=None, **settings):
        member = self._member(name, machine, settings)
        lifecycle = member._lifecycle
        lifecycle.settings = replace(lifecycle.settings, is_guest=True, is_stand_in=True)
        member._jobs.become_guest()
        return self._stack.enter_context(member)

    def _member(self, name, machine, settings):
        own = {"name": name, "data_dir": self._folder / name, "wait_ready": False}
        return Member(machine, **QUICK | self.settings | own | settings)


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def stop(*members):
    with ThreadPoolExecutor() as pool:
        list(pool.map(Member.close, members))
