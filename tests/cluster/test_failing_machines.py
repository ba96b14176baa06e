"""Buggy state machines: how their members behave, and what is logged."""

import re
import time
from contextlib import suppress

import pytest

from quorate import KeyValue, LocalCluster, Metrics, OutcomeUnknown, Unavailable
from quorate.actors.machine import with_sessions
from quorate.actors.machine_guard import MachineGuard
from quorate.actors.machine_trial import try_snapshots
from quorate.actors.storage.bootstrap import MachineFailed, restore
from quorate.raft.machines.session_table import SessionLimits
from tests.cluster.jobs import CONFIG, Jobs
from tests.support.waiting import T, until

# Snapshots


@pytest.mark.contract("N8")
@pytest.mark.parametrize("on_disk", [True, False], ids=["directory", "memory"])
def test_snapshot_method_may_return_bytes(on_disk, tmp_path, logged):
    directory = tmp_path if on_disk else None
    with LocalCluster(3, machine=Jobs, config=CONFIG, directory=directory) as cluster:
        for number in range(60):
            cluster.propose(b"add %d" % number, T)
        until(lambda: all(status.raft.first_index > 1 for status in cluster.status()))
        cluster.kill("n2")
        cluster.restart("n2")
        until(lambda: len(cluster.machine("n2").jobs) == 60)
    assert logged == []


class Growing(Jobs):
    """Its snapshot is read while more commands are applied; here they come between its chunks."""

    fails = True

    def snapshot(self):
        yield b""
        for name in self.jobs:
            if self.fails:
                self.jobs.update({"later": 0, f"later than {len(self.jobs)}": 0})
            yield name.encode() + b"\n"


@pytest.mark.contract("N8")
@pytest.mark.parametrize("on_disk", [True, False], ids=["directory", "memory"])
def test_members_survive_snapshot_errors_and_log_the_source_location(on_disk, tmp_path, logged, monkeypatch):
    directory, metrics = tmp_path if on_disk else None, Metrics()
    with LocalCluster(3, machine=Growing, config=CONFIG, directory=directory, metrics=metrics) as cluster:
        for number in range(40):
            cluster.propose(b"add %d" % number, T)
        until(lambda: all(status.snapshot_failure is not None for status in cluster.status()))

        assert all(status.running for status in cluster.status())
        assert [type(status.snapshot_failure) for status in cluster.status()] == [RuntimeError] * 3
        assert re.search(r'quorate_snapshot_failed_total{node="n1"} [1-9]', metrics.text())
        told = [line for line in logged if "node n1" in line]
        assert told[0].startswith("WARNING the state machine of node n1 gives no snapshot, so the log grows; next")
        assert re.search(r"RuntimeError: dictionary changed size .*test_failing_machines.py:\d+ in snapshot\)", told[0])

        monkeypatch.setattr(Growing, "fails", False)
        until(lambda: all(status.raft.first_index > 1 for status in cluster.status()))
        assert [status.snapshot_failure for status in cluster.status()] == [None] * 3


def test_backup_and_restore_report_the_machines_exception(tmp_path, logged):
    class Numbered(Jobs):
        is_broken = False

        def snapshot(self):
            if self.is_broken:
                raise ValueError("none today")
            return super().snapshot()

        def skip_numbers(self, count):
            pass

    with LocalCluster(1, machine=Numbered) as cluster:
        cluster.propose(b"add washing", T)
        cluster.cluster.backup(tmp_path / "backup", T)
        Numbered.is_broken = True
        with pytest.raises(ValueError, match="none today"):
            cluster.cluster.backup(tmp_path / "another", T)
        assert cluster.propose(b"add drying", T) == 2

    with pytest.raises(MachineFailed, match=r"ValueError: none today \(\S+ in snapshot\); specify the state machine"):
        restore(tmp_path / "backup", tmp_path / "restored", {"n1": ""}, machine=Numbered)
    assert not (tmp_path / "restored").exists()
    Numbered.is_broken = False
    restore(tmp_path / "backup", tmp_path / "restored", {"n1": ""}, machine=Numbered)
    with LocalCluster(machine=Numbered, directory=tmp_path / "restored") as cluster:
        assert cluster.propose(b"add drying", T) == 2


# Trials


def warned(logged):
    """What is wrong with the snapshots of a machine, as logged."""
    (line,) = logged
    return line.partition(" do not work: ")[2]


def test_snapshot_bug_is_reported_at_cluster_start(logged):
    class Forgetful(Jobs):
        def restore(self, chunks):
            self.jobs = {"": b"".join(chunks) + 1}

    with LocalCluster(3, machine=Forgetful) as cluster:
        assert cluster.propose(b"add one", T) == 1, "it works until it needs a snapshot"

    assert logged[0].startswith("WARNING the snapshots of Forgetful do not work: restore() raises TypeError: ")
    assert "in restore) when given the output of snapshot()" in warned(logged)


def test_each_snapshot_problem_is_reported_once(logged):
    class Text(Jobs):
        def snapshot(self):
            return ["text"]

    class Nothing(Jobs):
        def snapshot(self):
            pass

    class Different(Jobs):
        def snapshot(self):
            return str(id(self)).encode()

    class Impatient(Jobs):
        def snapshot(self):
            return b"ab"

        def restore(self, chunks):
            assert list(chunks) == [b"ab"]

    wrong = "snapshot() of a fresh machine raises TypeError: snapshot() must return bytes or an iterable of bytes, not "
    told = {
        Text: f"{wrong}an iterable of str",
        Nothing: f"{wrong}NoneType",
        Different: "after restore(), snapshot() returns different bytes from those restored",
        Impatient: "restore() raises AssertionError: ",
    }
    for machine, problem in told.items():
        try_snapshots(machine)
        try_snapshots(machine)
        assert warned(logged).startswith(problem)
        logged.clear()


def test_startup_check_skips_correct_and_untestable_machines(logged):
    class Plain:
        def apply(self, command):
            pass

    class Broken:
        def __init__(self):
            raise ValueError

    made = []

    class Slow(Jobs):
        def __init__(self):
            super().__init__()
            made.append(self)
            time.sleep(0.11)

    for machine in (KeyValue, Jobs, Plain, Broken, Slow, lambda: made.append("by a function"), iter([Jobs()]).__next__):
        try_snapshots(machine)
    assert logged == []
    assert [type(each) for each in made] == [Slow]


# Errors


class Mended(Jobs):
    def do_take(self, name):
        return self.jobs.pop(name, None)


@pytest.mark.contract("S5")
def test_failing_command_is_applied_after_the_machine_is_fixed(tmp_path, logged):
    with LocalCluster(3, machine=Jobs, config=CONFIG, directory=tmp_path) as cluster:
        cluster.propose(b"add washing", T)
        with pytest.raises(OutcomeUnknown, match=r"KeyError: 'secret' \(command take, entry \d+: "):
            cluster.propose(b"take secret", T, session=False)
        # The last one may never hear that the command is committed.
        until(lambda: sum(status.running for status in cluster.status()) <= 1)
        assert {type(status.failure) for status in cluster.status() if not status.running} == {KeyError}
    assert len(logged) in (2, 3)
    for line in logged:
        assert re.search(r"ERROR node n\d is down: KeyError: 'secret' \(command take, entry \d+: ", line)
        assert re.search(r"\S+/jobs.py:\d+ in do_take < \S+:\d+ in apply\)", line)
    logged.clear()

    with LocalCluster(machine=Mended, config=CONFIG, directory=tmp_path) as cluster:
        assert cluster.propose(b"add drying", T) == 2
        until(lambda: [sorted(cluster.machine(id).jobs) for id in cluster.members] == [["drying", "washing"]] * 3)
    assert logged == []


class Timed(Jobs):
    def pass_time(self, now_ms):
        if self.jobs:
            raise ValueError("out of time")

    def due_ms(self):
        return None


class Encoding(Jobs):
    def encode_result(self, result):
        return self.encoded(result)

    def encoded(self, result):
        raise ValueError("no such type")

    decode_result = bytes


class Unrestorable(Jobs):
    def restore(self, chunks):
        if b"".join(chunks):
            raise ValueError("another format")


@pytest.mark.parametrize(
    ("machine", "told"),
    [
        (Timed, r"ValueError: out of time \(.*entry \d+: \S+ in pass_time\)"),
        (Encoding, r"ValueError: no such type \(command add, entry \d+: \S+ in encoded < \S+ in encode_result\)"),
        (Unrestorable, r"ValueError: another format \(restoring a snapshot: \S+ in restore\)"),
    ],
)
def test_error_shows_the_user_code_traceback_for_each_method(machine, told, logged):
    with LocalCluster(1, machine=machine, config=CONFIG) as cluster:
        with suppress(OutcomeUnknown, Unavailable):
            for number in range(60):
                cluster.propose(b"add %d" % number, timeout=2.0)
        if cluster.status()[0].running:
            until(lambda: cluster.status()[0].raft.first_index > 1)
            cluster.kill("n1")
            cluster.restart("n1")
            until(lambda: not cluster.status()[0].running)
        assert re.search(told, cluster.status()[0].state)
    assert re.search(told, logged[-1])


# Slow calls


def test_slow_commands_are_logged_by_name_and_summarized(logged, monkeypatch):
    class Slow(Jobs):
        def do_sleep(self, seconds):
            time.sleep(float(seconds))

    with LocalCluster(1, machine=Slow, config=CONFIG) as cluster:
        cluster.propose(b"add one", T)
        for _ in range(3):
            cluster.propose(b"sleep 0.06", T)
        monkeypatch.setattr("quorate.actors.machine_guard.REPORT_INTERVAL_S", 0.0)
        cluster.propose(b"sleep 0.06", T)

    slow = [line for line in logged if "command sleep" in line]
    assert len(slow) == 2
    assert re.match(
        r"WARNING Slow of node n1 was slow: apply command sleep took \d+ ms, at entry \d+; the node", slow[0]
    )
    assert ", and 2 times before that" in slow[1]
    assert "0.06" not in "".join(logged), "what a command says is nobody's business"


def test_a_slow_snapshot_is_logged(logged):
    class Large(Jobs):
        def snapshot(self):
            time.sleep(0.26 if self.jobs else 0)
            return super().snapshot()

    with LocalCluster(1, machine=Large, config=CONFIG) as cluster:
        for number in range(30):
            cluster.propose(b"add %d" % number, T)
        until(lambda: any("Large of node n1 was slow: snapshot took " in line for line in logged))


def test_machine_is_logged_by_name_even_if_command_name_raises(logged):
    class Named(Jobs):
        name = "Laundry"

        def command_name(self, command):
            raise ValueError

    with LocalCluster(1, machine=Named) as cluster:
        with pytest.raises(OutcomeUnknown):
            cluster.propose(b"take one", T, session=False)
        assert "(command without a name (ValueError), entry " in logged[0]
    assert MachineGuard("n1", Named(), with_sessions(Named(), SessionLimits())).name == "Laundry"
