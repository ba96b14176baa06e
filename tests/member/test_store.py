"""The store and its recipes beside an embedded member's state machine."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate import KeyValue, Lock, Member, Queue, Unavailable
from quorate.recipes import wait_queue
from tests.member.members import QUICK, Flags, T, create, running, runtime_of
from tests.support.daemons import free_ports
from tests.support.waiting import until


@pytest.mark.contract("C12")
def test_store_works_with_a_majority_of_a_new_cluster_and_then_at_every_member(tmp_path):
    members = create(tmp_path, 3, Flags, join=False)

    with running(members[:2]):
        members[0].calls.set("dark", True, timeout=T)
        with Lock(members[1], "report", ttl=T):
            members[0].put("early", "1", timeout=T)

        with running(members[2:]):
            watch = members[0].watch(prefix="from/", timeout=T)
            for number, member in enumerate(members):
                with Lock(member, "report", ttl=T):
                    member.put(f"from/{number}", "1", timeout=T)
                    assert member.local_store.get(f"from/{number}") == b"1"

            assert [watch.next(T).key for _ in members] == [b"from/0", b"from/1", b"from/2"]
            assert (members[1].get("early", T), members[2].calls.all(timeout=T)) == (b"1", {"dark": True})


@pytest.mark.contract("C12")
def test_unrelated_machine_that_is_called_key_value_never_gets_the_commands_of_the_store(start):
    commands = []
    (member,) = start(1, type("KeyValue", (), {"apply": lambda self, command: commands.append(command)}))

    member.put("a", "1", timeout=T)
    member.propose(b"own", T)

    assert (member.get("a", T), commands) == (b"1", [b"own"])


def test_wrapped_store_has_local_reads_and_ticks(start):
    class Wrapper:
        def __init__(self):
            self._store = KeyValue()

        def __getattr__(self, name):
            return getattr(self._store, name)

    (member,) = start(1, Wrapper)
    member.put("a", "1", timeout=T)

    assert member.local_store.get("a") == b"1"

    tokens = []
    member.while_leader(lambda lead: tokens.append(lead.token))
    member.every(0.1, name="job")(lambda tick: member.put("token", str(tick.token), timeout=T))
    until(lambda: tokens and member.get("token", T) == b"%d" % tokens[-1], "a tick has the token of the leader's jobs")


def test_store_in_an_opaque_wrapper_has_ticks(start):
    def create(self):
        self.store = KeyValue()
        for name in ("apply", "read", "watcher", "encode_result", "decode_result"):
            setattr(self, name, getattr(self.store, name))

    (member,) = start(1, type("KeyValue", (), {"__init__": create}))
    ticks = []
    member.every(0.1, name="job")(ticks.append)

    until(lambda: len(ticks) > 2)


@pytest.mark.contract("M10")
def test_member_that_restarts_at_level_1_makes_calls_jobs_and_ticks_wait(tmp_path):
    peers = {f"n{number}": f"127.0.0.1:{port}" for number, port in enumerate(free_ports(3), 1)}
    with running(create(tmp_path, 3, Flags, peers=peers)) as members:
        members[0].put("n", "1", timeout=T)
        until(lambda: runtime_of(members[0]).actor.feature_level >= 7)
        for member in members[1:]:
            member.close()  # first, or n1 might acknowledge an entry that the copy lacks
        # A close would take a snapshot.
        shutil.copytree(tmp_path / "n1", tmp_path / "killed", ignore=shutil.ignore_patterns("socket"))
    shutil.rmtree(tmp_path / "n1")
    (tmp_path / "killed").rename(tmp_path / "n1")
    alone = Member(Flags, name="n1", data_dir=tmp_path / "n1", peers=peers, wait_ready=False, **QUICK)
    ticks = []
    alone.every(0.1, name="job")(ticks.append)

    with ThreadPoolExecutor(2) as pool, alone:
        assert runtime_of(alone).actor.feature_level == 1
        total = pool.submit(alone.incr, "n", timeout=T)
        job = pool.submit(Queue(alone, "q", int).put, 1, key="k", timeout=T)
        with pytest.raises(Unavailable):
            alone.get_stale("n", 0.5)
        assert not (total.done() or job.done() or ticks)

        with running(create(tmp_path, 3, Flags, peers=peers)[1:]):
            assert total.result(T) == 2
            with Queue(alone, "q", int).take(T) as taken:
                assert taken.id == job.result(T)
            until(lambda: ticks)


def test_lock_without_a_timeout_warns_once_while_there_is_no_leader(tmp_path, logged, monkeypatch):
    attempts = []

    def seconds_of(deadline):
        attempts.append(deadline)
        return 0.2 if len(attempts) in (2, 3) else 2.0

    def warnings():
        return [line for line in logged if line.startswith("WARNING still waiting for b'report'")]

    monkeypatch.setattr(wait_queue, "seconds_of", seconds_of)
    peers = {f"n{number}": f"127.0.0.1:{port}" for number, port in enumerate(free_ports(2), 1)}
    members = create(tmp_path, 2, Flags, peers=peers)
    first = Member(Flags, name="n1", data_dir=tmp_path / "n1", peers=peers, wait_ready=False, **QUICK)
    with ThreadPoolExecutor(1) as pool, first:
        acquired = pool.submit(Lock(first, "report", ttl=T).acquire)
        until(lambda: len(attempts) > 3, "has the lock retried")

        with running(members[1:2]):
            assert acquired.result(T)

    assert len(warnings()) == 1
