import os
from contextlib import ExitStack
from traceback import format_exception

import gevent
import pytest

from quorate import Member
from quorate.actors.runtime import background
from quorate.raft.leader import Leader
from quorate.raft.members.eligibility import Eligibility
from tests.member.ledger import CALLS, HOOKS
from tests.member.members import create, free_peers, running
from tests.member.roles import FOREVER_MS
from tests.member.workers import TALLY, Worker
from tests.support.logs import captured_log

QUICKER = {"election_timeout_ms": 200, "heartbeat_interval_ms": 40, "stop_timeout_ms": 200}


@pytest.fixture(autouse=True)
def no_variables(monkeypatch):
    """Members read their settings from the environment."""
    for name in [name for name in os.environ if name.startswith("QUORATE_")]:
        monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def no_errors_in_the_background(monkeypatch):
    """Fail a test if the background thread would have printed a traceback."""
    errors = []

    def handle_error(context, kind, value, traceback):
        if not isinstance(value, gevent.GreenletExit):
            errors.append("".join(format_exception(kind, value, traceback)))

    monkeypatch.setattr(background.call(gevent.get_hub), "handle_error", handle_error)
    yield
    assert errors == []


@pytest.fixture
def logged():
    with captured_log() as lines:
        yield lines


@pytest.fixture
def start(tmp_path, no_errors_in_the_background):
    """A function that takes the arguments of `create`, without the folder, and returns ready members."""
    with ExitStack() as stack:
        yield lambda *arguments, **settings: stack.enter_context(running(create(tmp_path, *arguments, **settings)))


@pytest.fixture
def launch(tmp_path, no_errors_in_the_background):
    """A function that starts one member without a machine, and returns it without waiting until it is ready."""

    def launch(name, peers, **settings):
        settings = {**QUICKER, "wait_ready": False, "data_dir": tmp_path / name, **settings}
        return stack.enter_context(Member(name=name, peers=peers, **settings))

    with ExitStack() as stack:
        yield launch


@pytest.fixture
def steady_leader(monkeypatch):
    """No leader steps down because the test machine stalls. A majority without it can still elect another."""
    monkeypatch.setattr(Leader, "grace_ms", FOREVER_MS)
    monkeypatch.setattr(Eligibility, "disk_is_stalled", lambda self, now: False)


@pytest.fixture
def hooks():
    """The hooks of `Ledger`, for one test."""
    CALLS.clear()
    yield HOOKS
    HOOKS.clear()


@pytest.fixture
def worker(tmp_path):
    """Starts a process. The directory's path is too long for a Unix socket."""
    shared, started = {"name": "n1", "peers": free_peers(1), "data_dir": str(tmp_path / ("long" * 30))}, []

    def start(source=TALLY, starts=True, **settings):
        started.append(new := Worker(tmp_path / f"{len(started)}.log", source, shared | settings))
        assert not starts or new("member.start()") is None
        return new

    yield start
    for each in started:
        each.close()
    assert not [each.log.read_text() for each in started if "Traceback" in each.log.read_text()]
