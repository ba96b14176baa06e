"""Real programs that end without their last snapshot, and the remedies that they are given."""

import signal
import subprocess
import sys

import pytest

pytestmark = [pytest.mark.system, pytest.mark.contract("T5", "H2")]

SHOP = """
import logging, os, signal, threading
from quorate import Machine, Member, QuorateError, command
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from quorate.raft.driver.snapshot_schedule import SnapshotScheduler

class Shop(Machine):
    total: int

    @command
    def pay(self) -> int:
        self.total += {price}
        return self.total

saved = threading.Event()
handler = logging.Handler()
handler.emit = lambda record: "snapshot taken" in record.getMessage() and saved.set()
logging.basicConfig(level="INFO", handlers=[handler, logging.StreamHandler()])
IdleSnapshots.is_enabled = {is_idle}
member = Member(Shop, dev=True, data_dir="data", stop_timeout_ms=60_000)
try:
    member.start()
except QuorateError as error:
    raise SystemExit(print(error))
{steps}
"""
PAY = "print(member.calls.pay(timeout=60), flush=True); "
STALL = "SnapshotScheduler.begin = lambda self, now: None"  # as if saving took longer than any timeout
KILL = "os.kill(os.getpid(), signal.SIGKILL)"


def run(folder, price, steps, is_idle=False):
    command = [sys.executable, "-c", SHOP.format(price=price, steps=steps, is_idle=is_idle)]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)


def test_program_that_was_killed_can_follow_the_remedy(tmp_path):
    assert run(tmp_path, 10, PAY + KILL).returncode == -signal.SIGKILL
    assert 'until it logs "snapshot taken"' in run(tmp_path, 12, PAY).stdout
    run(tmp_path, 10, "saved.wait(30); " + KILL, is_idle=True)
    assert run(tmp_path, 12, PAY).stdout == "22\n"


def test_exit_reports_an_abandoned_snapshot_and_close_saves_it(tmp_path):
    said = run(tmp_path, 10, PAY + STALL).stderr
    assert said.count("stops without a snapshot") == 1
    assert "call the member's close()" in said
    assert "without a snapshot" not in run(tmp_path, 10, "member.close()").stderr
    assert run(tmp_path, 12, PAY).stdout == "22\n"


def test_close_warns_if_the_state_cannot_be_saved(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_FEATURE_LEVEL", "7")  # from level 8 on, the command would fail
    said = run(tmp_path, "1j; return 0", PAY + "member.close()").stderr
    assert "may refuse edited code: the state cannot be saved" in said
