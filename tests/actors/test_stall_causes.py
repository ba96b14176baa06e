"""The log names the real cause of a stalled event loop, and blames code only if the code was slow."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest

from quorate.actors.debugging.loop_watch import COMPUTING, PAUSED, STARVED, WAITING, Poll, Stall, Usage
from quorate.system import usage

# Runs a statement as a state machine's command, in a watched loop. Prints the stall; the log goes to stderr.
WATCHED = """
import quorate.actors.log, ctypes, gevent, json, os, signal, sys, time
from quorate.actors.debugging.loop_watch import LoopWatch
from quorate.actors.machine import with_sessions
from quorate.actors.machine_guard import MachineGuard
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.session_table import SessionLimits

def compute(cpu_s):
    until_s = time.thread_time() + cpu_s
    while time.thread_time() < until_s:
        pass

def starve(seconds):
    until_s = time.monotonic() + seconds
    while time.monotonic() < until_s:
        os.sched_yield()

class Machine:
    def apply(self, command):
        exec(command)

quorate.actors.log.is_direct = True  # `os._exit` flushes nothing
machine = Machine()
guard = MachineGuard("n1", machine, with_sessions(machine, SessionLimits()))
watch = LoopWatch()
gevent.sleep(0.06)
guard.apply(Entry(1, 1, COMMAND, plain(sys.argv[1].encode()), 0))
gevent.sleep(0.001)
block = max(watch.blocks(), key=lambda block: block["lasted_ms"])
while block["cause"] == "unknown":
    gevent.sleep(0.05)
gevent.sleep(0.3)
print(json.dumps(block), flush=True)
os._exit(0)  # a starved interpreter takes minutes to shut down
"""


def watched(statement, meanwhile=lambda process: None):
    """Return the cause of the stall that a statement produces, and the log."""
    with subprocess.Popen([sys.executable, "-c", WATCHED, statement], stdout=-1, stderr=-1, text=True) as process:
        try:
            meanwhile(process)
            output, log = process.communicate(timeout=120)
        finally:
            process.kill()
    assert process.returncode == 0, log
    return json.loads(output)["cause"], log


@pytest.mark.system
def test_code_that_computes_is_blamed():
    cause, log = watched("compute(0.5)")
    assert cause == COMPUTING
    assert "of CPU time, so make that code faster" in log
    assert "was slow: apply took" in log


@pytest.mark.system
def test_call_that_blocks_without_using_cpu_is_blamed():
    cause, log = watched("time.sleep(2)")
    assert cause == WAITING
    assert "the event loop has been blocked for 1 s, in " in log
    assert "it was waiting, not computing" in log
    assert "was slow: apply took" in log


@pytest.mark.linux
@pytest.mark.system
def test_call_that_blocks_while_holding_the_gil_is_no_pause():
    cause, _ = watched("ctypes.PyDLL(None).sleep(2)")
    assert cause != PAUSED


@pytest.mark.system
def test_paused_process_blames_no_code():
    def resume(process):
        os.waitpid(process.pid, os.WUNTRACED)
        time.sleep(2)
        process.send_signal(signal.SIGCONT)

    cause, log = watched("os.kill(os.getpid(), signal.SIGSTOP)", resume)
    assert cause == PAUSED
    assert log.count("this process did not run") == 1
    assert "blocked" not in log
    assert "was slow" not in log


@pytest.mark.linux
@pytest.mark.system
def test_starved_process_blames_no_code():
    cpu = min(os.sched_getaffinity(0))
    spin = f"import os\nos.sched_setaffinity(0, [{cpu}])\nprint(flush=True)\nwhile True: pass"
    with ExitStack() as stack:
        for _ in range(4):  # enough that a single wait for the CPU lasts as long as a hang
            hog = stack.enter_context(subprocess.Popen([sys.executable, "-c", spin], stdout=-1))
            stack.callback(hog.kill)
            hog.stdout.readline()
        cause, log = watched(f"os.sched_setaffinity(0, {{{cpu}}}); os.nice(19); starve(0.4)")
    assert cause == STARVED
    assert "the event loop was starved of CPU" in log
    assert "blocked" not in log
    assert "was slow" not in log


@pytest.mark.parametrize(
    ("cpu_s", "queued_s", "watchdog_queued_s", "cause"),
    [(0.05, 0.9, 0.0, STARVED), (0.3, 0.7, 0.7, COMPUTING), (0.0, 0.0, 0.9, STARVED), (0.0, 0.1, 0.2, WAITING)],
    ids=["in the run queue", "slow even on an idle host", "the GIL's holder is starved", "blocks on a busy host"],
)
def test_stall_with_mixed_causes(cpu_s, queued_s, watchdog_queued_s, cause):
    polls = [Poll(5.0, 10.0, 0.0, 5.0), Poll(10.0, 11.0, watchdog_queued_s, 0.0)]
    stall = Stall.of(10.0, Usage(10.0, 3.0, 4.0), Usage(11.0, 3.0 + cpu_s, 4.0 + queued_s), polls)
    assert stall.cause == cause
    assert sum(stall) == pytest.approx(1.0)


@pytest.mark.parametrize(
    ("own", "folder"),
    [("0::/", ""), ("0::/system.slice/q", "system.slice/q"), ("2:cpuset:/\n1:cpu,cpuacct:/pod/q\n0::/", "cpu")],
    ids=["container", "systemd", "container on cgroup v1"],
)
def test_only_recent_throttling_counts(tmp_path, monkeypatch, own, folder):
    (tmp_path / "own").write_text(own)
    monkeypatch.setattr(usage, "OWN_CGROUPS", tmp_path / "own")
    monkeypatch.setattr(usage, "CGROUPS", tmp_path)
    stat = tmp_path / folder / "cpu.stat"
    stat.parent.mkdir(parents=True, exist_ok=True)
    stat.write_text("nr_periods 90\nnr_throttled 7\n")
    throttling, began_s = usage.Throttling(), time.monotonic()
    assert not throttling.since(began_s)
    stat.write_text("nr_periods 95\nnr_throttled 8\n")
    assert throttling.since(began_s)
    assert not throttling.since(time.monotonic() + 1)
