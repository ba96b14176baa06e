"""An embedded member is a good guest in its host process."""

import sys
import threading
import time
from functools import partial

import pytest
from prometheus_client import CollectorRegistry, generate_latest

from quorate import Member
from quorate.actors.debugging import gil_watch
from quorate.actors.runtime import background
from quorate.member.settings import settings_from
from quorate.system import usage
from tests.member.host_program import run_host
from tests.member.members import create, running, runtime_of
from tests.support.daemons import free_ports
from tests.support.scenario import Scenario
from tests.support.waiting import until


@pytest.mark.contract("H2")
def test_member_leaves_the_interpreter_alone(tmp_path):
    before = """
import faulthandler, gc, logging, os, resource, signal, socket, sys, threading, time

def interpreter():
    return (
        [signal.getsignal(number) for number in signal.valid_signals()],
        signal.pthread_sigmask(signal.SIG_BLOCK, ()),
        resource.getrlimit(resource.RLIMIT_NOFILE),
        (gc.get_threshold(), gc.get_freeze_count(), gc.isenabled(), faulthandler.is_enabled()),
        (sys.getswitchinterval(), sys.excepthook, threading.excepthook, list(sys.path), dict(os.environ)),
        (socket.socket, time.sleep, threading.Lock, list(logging.root.handlers)),
    )

sys.path.remove("")
untouched = interpreter()
"""
    program = """
member = Member(Visits, **SETTINGS)
print("threads:", len(sys._current_frames()), "files:", os.listdir())
with member:
    print(member.calls.add(timeout=30), interpreter() == untouched)
    print([name for name in ("loguru", "prometheus_client", "click", "rich", "transport_sim") if name in sys.modules])
"""
    assert run_host(tmp_path, program, before) == "threads: 1 files: []\n1 True\n[]\n"


@pytest.mark.contract("H2")
@pytest.mark.parametrize(
    "program",
    [
        """
member = Member(Visits, **SETTINGS)
member.start()
member.calls.add(timeout=30)
watch = member.watch("k", timeout=30)
threading.Thread(target=lambda: next(watch), daemon=True).start()
threading.Thread(target=lambda: [member.put("busy", "v", timeout=30) for _ in range(10**9)], daemon=True).start()
member.grant(60, timeout=30, keep_alive=True)
""",
        """
async def main():
    await member.start()
    await member.calls.add(timeout=30)

member = AsyncMember(Visits, **SETTINGS)
asyncio.run(main())
""",
    ],
    ids=["threads", "asyncio"],
)
def test_exit_without_close_is_silent_and_loses_nothing(tmp_path, program):
    port = free_ports(1)[0]
    assert run_host(tmp_path, program, "import asyncio, threading", port) == ""

    again = "with Member(Visits, **SETTINGS) as member: print(member.calls.add(timeout=30))"
    assert run_host(tmp_path, again, port=port) == "2\n"


def test_member_created_before_a_fork_runs_in_a_monkey_patched_child(tmp_path):
    program = """
import gevent, os, sys
member = Member(Visits, **SETTINGS)
if os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(-1, 0)[1]))
with member:
    calls = [gevent.spawn(member.calls.add, timeout=30) for _ in range(3)]
    print(sorted(call.get() for call in calls))
"""
    assert run_host(tmp_path, program, "from gevent import monkey; monkey.patch_all()\n") == "[1, 2, 3]\n"


@pytest.mark.contract("H12")
def test_job_that_is_a_greenlet_loses_its_tenure_in_a_forked_child(tmp_path):
    program = """
import os, queue, sys
member, leads = Member(Visits, **SETTINGS), queue.Queue()
member.while_leader(lambda lead: (leads.put(lead), lead.lost.wait(), leads.put(None)))
member.start()
lead = leads.get()
if os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(-1, 0)[1]))
print(bool(lead.lost), leads.get(), member.calls.add(timeout=30))
"""
    assert run_host(tmp_path, program, "from gevent import monkey; monkey.patch_all()\n") == "True None 1\n"


def test_members_share_the_hosts_prometheus_registry(tmp_path):
    registry = CollectorRegistry(auto_describe=True)
    first, second = create(tmp_path, 2, registry=registry)

    def terms():
        return [registry.get_sample_value("quorate_raft_term", {"node": name}) for name in ("n1", "n2")]

    with running([first, second]):
        until(lambda: all(terms()))
        assert until(lambda: generate_latest(registry)).count(b"# TYPE quorate_raft_term ") == 1
        second.close()
        assert until(lambda: (found := terms())[0] and found)[1] is None
    assert list(registry.collect()) == []


@pytest.mark.contract("H2")
def test_default_timeouts_let_a_leader_survive_a_pause_of_one_and_a_half_seconds():
    config = settings_from(None, {"name": "n1", "peers": "n1=127.0.0.1:1", "data_dir": "data"}).config
    timing = {name: getattr(config, name) for name in ("election_timeout_ms", "heartbeat_interval_ms")}
    with Scenario(**timing) as cluster:
        cluster.elect("n1")
        term = cluster.node("n1").term
        for offset_ms in range(0, 2000, 130):  # at every phase of the heartbeat and of the quorum check
            cluster.run(offset_ms)
            cluster.pause("n1", 1500)
            cluster.run(2000)
            assert (cluster.leader(), cluster.node("n1").term) == ("n1", term)


def test_host_that_holds_the_gil_is_named_in_a_warning(start, logged):
    start(1)
    interval_s = sys.getswitchinterval()

    def hog():
        # Like one long call into C, this keeps the GIL until it is done.
        sys.setswitchinterval(60)
        try:
            time.sleep(0.3)  # threads that are already waiting for the GIL still use the old interval
            until_s = time.thread_time() + 1.5
            while time.thread_time() < until_s:
                pass
        finally:
            sys.setswitchinterval(interval_s)
        return until(lambda: [line for line in logged if line.startswith("WARNING another thread held the GIL")])

    (warning, *_) = hog()
    assert "election_timeout_ms" in warning


@pytest.mark.parametrize(("owner", "method"), [(usage.RunQueue, "read"), (usage.Throttling, "poll")])
def test_gil_taken_while_the_watchdog_reads_a_file_is_reported(start, logged, monkeypatch, owner, method):
    start(1)
    original, host_cpu = getattr(owner, method), gil_watch.GilWatch._host_cpu
    held_s = 0.0

    def lose_the_gil(*arguments):
        nonlocal held_s
        if not held_s and not background.is_here():
            time.sleep(1)
            held_s = 1.0
        return original(*arguments)

    monkeypatch.setattr(gil_watch.GilWatch, "_host_cpu", lambda watch: host_cpu(watch) + held_s)
    monkeypatch.setattr(owner, method, lose_the_gil)

    until(lambda: [line for line in logged if line.startswith("WARNING another thread held the GIL")], timeout=5)


def test_dev_mode_does_not_watch_the_gil(tmp_path):
    with Member(dev=True, data_dir=tmp_path) as member:
        assert runtime_of(member).diagnostics._loop_watch._gil is None


def test_host_that_holds_the_gil_with_a_small_share_of_the_cpu_is_reported(monkeypatch, logged):
    watch = background.call(gil_watch.GilWatch)
    monkeypatch.setattr(watch, "_host_cpu", lambda: watch._host_cpu_s + 1.5)

    watch.look(time.monotonic() + 20, 19.8)

    assert [line for line in logged if "held the GIL for 19.8 s" in line]


@pytest.mark.parametrize(
    ("late_s", "host_share", "warnings"),
    [(0.005, 1.0, 1), (0.0001, 1.0, 0), (0.005, 0.0, 0), (5.0, 0.0, 0)],
    ids=["busy threads", "threads that release the GIL", "busy machine", "suspended process"],
)
def test_busy_threads_are_reported_once_with_their_stacks(monkeypatch, logged, late_s, host_share, warnings):
    watch = background.call(gil_watch.GilWatch)
    cpu_s, now_s = watch._host_cpu_s, time.monotonic()
    monkeypatch.setattr(watch, "_host_cpu", lambda: cpu_s)
    done = threading.Event()

    def compute():
        while not done._flag:
            time.sleep(0.01)

    monkeypatch.setattr(gil_watch, "MAX_THREADS", 1000)
    thread = threading.Thread(target=compute)
    thread.start()
    try:
        until(lambda: "compute member/test_host.py" in watch._running_threads())
        for _ in range(200):
            now_s, cpu_s = now_s + 0.2, cpu_s + 0.2 * host_share
            watch.look(now_s, late_s)
    finally:
        done.set()
        thread.join()

    assert ["compute member/test_host.py" in line for line in logged if "GIL" in line] == [True] * warnings
    assert all("switch_interval_us=500" in line for line in logged if "GIL" in line)


@pytest.mark.parametrize(("late_s", "is_busy"), [(0.0003, False), (0.003, True)])
def test_short_switch_interval_does_not_make_every_wake_up_late(monkeypatch, late_s, is_busy):
    watch = background.call(gil_watch.GilWatch)
    monkeypatch.setattr(sys, "getswitchinterval", lambda: 0.0001)
    monkeypatch.setattr(watch, "_host_cpu", lambda: watch._host_cpu_s + 1)

    watch.look(time.monotonic() + 1, late_s)

    assert (watch.busy_s > 0) == is_busy


@pytest.mark.parametrize(("setting_us", "interval_s"), [(None, 0.004), (500, 0.0005)])
def test_switch_interval_changes_only_on_request(tmp_path, request, setting_us, interval_s):
    request.addfinalizer(partial(sys.setswitchinterval, sys.getswitchinterval()))
    sys.setswitchinterval(0.004)
    with running(create(tmp_path, 1, switch_interval_us=setting_us)):
        assert sys.getswitchinterval() == pytest.approx(interval_s)
