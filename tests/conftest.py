"""What every test of the project shares."""

import gc
import os
import signal
from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, settings

from quorate.raft.driver.idle_snapshots import IdleSnapshots
from quorate.raft.machines import state_digest
from tests import board_code  # noqa: F401
from tests.micropython.interpreters import any_micropython, micropython
from tests.support.mounts import namespace

__all__ = ["any_micropython", "micropython", "namespace"]

# Keeps the account's secret out of the real home. Set on import, before any helper copies the environment.
os.environ["XDG_STATE_HOME"] = str(Path(__file__).resolve().parents[1] / "build" / "state")

pytest_plugins = ["tests.platforms", "tests.tiers"]
pytest.register_assert_rewrite("tests.support.local_fixtures", "tests.support.socket_fixtures")

# Properties fail for what they find in the same examples every time, never by chance or for how long they took.
settings.register_profile("quorate", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("quorate")
settings.register_profile("fresh", settings.default, derandomize=False, print_blob=True)  # for the night
settings.register_profile("hunt", settings.default, phases=[Phase.explicit, Phase.generate], report_multiple_bugs=False)


@pytest.fixture
def no_idle_snapshots(monkeypatch):
    """For a test that needs a replay: the typed machines of this process take no snapshot when their writes pause."""
    monkeypatch.setattr(IdleSnapshots, "is_enabled", False)


@pytest.fixture
def early_commands(monkeypatch):
    """For a log as 0.4.0 may have written it: the leaders in this process take commands before the first switch."""
    monkeypatch.setattr("quorate.typed.guards.Guards.awaits_first_switch", False)


@pytest.fixture
def frequent_comparisons(monkeypatch):
    """The members that this process starts compare their states a second after a write, instead of a minute."""
    monkeypatch.setattr(state_digest, "EVERY_MS", 1000)


def pytest_configure():
    """A script's background jobs ignore SIGINT, and pass that on to the processes that tests want to interrupt."""
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Hide the collected tests from the garbage collector: scanning them pauses a cluster for an election timeout."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()
