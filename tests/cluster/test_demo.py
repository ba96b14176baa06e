import io
import re

import pytest
from rich.console import Console

from quorate import KeyValue, LocalCluster
from quorate.cli.demo import in_process as demo
from quorate.raft.machines.kv import DONE, Result
from quorate.raft.machines.kv_commands import PUT, decode, put


def show(**settings):
    """Returns what the demonstration says, and whether it says that all went well."""
    console = Console(file=io.StringIO(), width=100)
    passed = demo.run(console, pace_s=0, **settings)
    return passed, console.file.getvalue()


def test_demo_loses_no_write_when_the_leader_fails():
    passed, shown = show()

    assert passed is True
    assert "✗" not in shown
    assert shown.count("✓") == 7
    assert re.search(r"✓ all \d+ acknowledged writes can be read", shown)
    assert "All checks passed: no acknowledged write was lost." in shown
    for step in range(1, 9):
        assert f"\n{step}. " in shown


def test_interrupting_the_demo_fails_no_in_flight_write(monkeypatch):
    console = Console(file=io.StringIO(), width=100)
    wait_for_leader = LocalCluster.wait_for_leader
    waited = []

    def interrupted(cluster, timeout):
        waited.append(cluster)
        if len(waited) == 2:  # after the crash, while writes wait for the next leader
            raise KeyboardInterrupt
        return wait_for_leader(cluster, timeout)

    monkeypatch.setattr(LocalCluster, "wait_for_leader", interrupted)
    with pytest.raises(KeyboardInterrupt):
        demo.run(console, pace_s=0)

    assert "✗" not in console.file.getvalue()


class Forgetful(KeyValue):
    """Acknowledges one write and does not do it."""

    def apply(self, command):
        decoded = decode(command)
        if decoded.operation == PUT and decoded.key == b"key 007":
            return Result(DONE)
        return super().apply(command)


def test_demo_detects_a_lost_write():
    passed, shown = show(machine=Forgetful)

    assert passed is False
    assert "✗ lost: key 007" in shown
    assert "A check failed" in shown


class Fickle(KeyValue):
    """Depends on more than its commands, so that no two nodes hold the same."""

    made = 0

    def __init__(self):
        super().__init__()
        Fickle.made += 1
        self.apply(put(b"own", b"%d" % Fickle.made))


def test_demo_detects_diverged_nodes():
    passed, shown = show(machine=Fickle)

    assert passed is False
    assert "✗ all 3 nodes hold the same data" in shown


class Raising(KeyValue):
    def apply(self, command):
        raise RuntimeError("broken")


def test_demo_prints_failures_instead_of_raising(monkeypatch, logged):
    monkeypatch.setattr(demo, "TIMEOUT_S", 2.0)

    passed, shown = show(machine=Raising)

    assert passed is False
    assert "✗ the demonstration failed: the outcome is unknown: node n" in " ".join(shown.split())
    assert "Traceback" not in shown + "".join(logged)


@pytest.mark.parametrize("width", [40, 80, 200])
def test_demo_fits_narrow_terminals(width):
    console = Console(file=io.StringIO(), width=width)

    assert demo.run(console, pace_s=0) is True
    assert max(len(line) for line in console.file.getvalue().splitlines()) <= width


def test_demo_can_print_in_ascii():
    file = io.TextIOWrapper(io.BytesIO(), encoding="ascii")

    assert demo.run(Console(file=file, width=100), pace_s=0) is True
    file.seek(0)
    assert file.read().count("ok: ") == 7
