"""A cluster of boards with small logs: nothing overflows, nothing is lost, and none stays full."""

import errno

import pytest

from quorate.micro import files
from quorate.micro.flash import fitting
from quorate.micro.ring import RingIsFull
from quorate.raft.config import Config
from quorate.raft.errors import InvalidConfig
from quorate.raft.membership import MAX_INCARNATION, MAX_MEMBERS, Configuration
from quorate.raft.messages import Append
from tests.micro.boards import Boards

CAPACITY_BYTES = 4096


@pytest.fixture
def boards(tmp_path, monkeypatch):
    monkeypatch.setattr(files, "_fsync", None)  # no power fails here
    cluster = Boards(str(tmp_path), capacity_bytes=CAPACITY_BYTES)
    cluster.run(4000)
    return cluster


def open_only_the_log(files, name, mode="rb"):
    if mode != "rb" and not name.startswith("log"):
        raise OSError(errno.ENOSPC, "no space")
    return open(f"{files.folder}/{name}", mode)


def largest(boards):
    return lambda: boards.propose(boards.config.max_entry_bytes)


@pytest.mark.contract("D2")
def test_cluster_under_load_and_faults_makes_progress_without_overflow(boards, tmp_path):
    draw = boards.random

    def load():
        for _ in range(draw.randrange(4)):
            boards.propose(draw.choice((0, 10, boards.config.max_entry_bytes)))
        for member in boards.running:
            assert (tmp_path / member / "log").stat().st_size < 2 * CAPACITY_BYTES + 1024

    for _ in range(12):
        boards.loss = draw.choice((0, 0.1, 0.4))
        boards.cut = {(x, y) for x in "abc" for y in "abc" if draw.random() < 0.2}
        boards.run(draw.randrange(3000), load)
        member = draw.choice("abc")
        boards.stop(member)
        boards.run(draw.randrange(3000), load)
        boards.start(member)
    boards.loss, boards.cut, boards.outcomes = 0, set(), {}
    boards.run(5000, load)
    boards.run(1000)

    assert boards.outcomes[None] > 200
    assert set(boards.outcomes) <= {None, "Overloaded"}
    assert len({board.machine.state for board in boards.running.values()}) == 1


@pytest.mark.contract("D2")
def test_follower_with_a_log_full_of_stale_entries_accepts_new_entries(boards):
    old = boards.leader()
    others = [board for board in boards.running.values() if board is not old]
    boards.cut = {pair for other in others for pair in ((old.id, other.id), (other.id, old.id))}
    boards.run(900, lambda: boards.propose(100, old))
    assert boards.outcomes == {"Overloaded": pytest.approx(80, abs=10)}
    boards.run(4000, largest(boards))
    follower = next(board for board in others if board is not boards.leader())
    boards.stop(follower.id)

    boards.cut, boards.outcomes = set(), {}
    boards.run(8000, largest(boards))

    assert boards.outcomes[None] > 200


def test_board_without_snapshot_space_rejects_commands_until_space_is_freed(boards, monkeypatch):
    with monkeypatch.context() as full:
        full.setattr(files.Files, "open", open_only_the_log)
        boards.run(10_000, largest(boards))
        boards.outcomes = {}
        boards.run(2000, largest(boards))
        assert set(boards.outcomes) <= {"NoSpace", "TransferInProgress"}

    boards.run(5000)
    boards.outcomes = {}
    boards.run(2000, largest(boards))

    assert boards.outcomes[None] > 50


def test_log_filled_by_repeated_elections_recovers_with_a_larger_capacity(boards, monkeypatch):
    with monkeypatch.context() as broken:
        carry = boards.carry
        broken.setattr(
            boards, "carry", lambda sender, sent: carry(sender, [to for to in sent if type(to[1]) is not Append])
        )
        with pytest.raises(RingIsFull, match="start with a larger capacity_bytes"):
            while True:
                leader = boards.leader()
                boards.run(500)
                if leader:
                    boards.stop(leader.id)
                    boards.run(2500)
                    boards.start(leader.id)
    assert boards.now > 100_000
    for member in "abc":
        if member in boards.running:
            boards.stop(member)
        boards.start(member, 2 * CAPACITY_BYTES)

    boards.outcomes = {}
    boards.run(10_000, largest(boards))

    assert boards.outcomes[None] > 200


def test_witness_log_holds_all_in_flight_entries_of_busy_servers(tmp_path, monkeypatch):
    monkeypatch.setattr(files, "_fsync", None)
    usual = {"window_messages": 64, "window_bytes": 1 << 22, "max_append_entries": 1024, "max_append_bytes": 1 << 18}
    servers = Boards(str(tmp_path), witnesses="c", capacity_bytes=1 << 20, snapshot_entries=10_000, **usual)
    servers.run(4000)
    leader = servers.leader()
    follower = servers.running["b" if leader.id == "a" else "a"]
    for _ in range(3000):
        servers.propose(10)
    while follower.node.log.last_index < 3000:
        servers.run(10)
    assert follower.node.log.commit_index < 1000

    servers.stop(leader.id)
    servers.outcomes = {}
    servers.run(8000, lambda: servers.propose(10))

    assert servers.outcomes[None] > 200
    assert servers.running["c"].node.log.last_index > 3000
    assert servers.running["c"].log.used_bytes < 200
    servers.stop("c")
    servers.start("c")
    assert servers.running["c"].node.log.last_index > 3000


@pytest.mark.parametrize("capacity_bytes", [4096, 16384, 1 << 20])
def test_settings_derived_from_a_capacity_are_valid_and_keep_the_reserve(capacity_bytes):
    config = Config(**fitting(capacity_bytes))

    tail_bytes = config.snapshot_tail_entries * (32 + config.max_entry_bytes)
    assert tail_bytes + config.snapshot_bytes + config.max_uncommitted_bytes < capacity_bytes - 1024
    assert config.snapshot_tail_entries > 0


def test_insufficient_capacity_is_rejected():
    with pytest.raises(InvalidConfig, match="capacity_bytes is 4095; it must be 4096 or more"):
        fitting(4095)


def test_many_members_need_a_larger_log_for_their_configurations():
    members = [f"{number:08}" for number in range(MAX_MEMBERS)]
    with pytest.raises(InvalidConfig, match="capacity_bytes is 16384; it must be 41472 or more with 64 members"):
        fitting(16384, members=members)

    config = Config(**fitting(41472, members=members))
    largest = Configuration(tuple(members), incarnations=dict.fromkeys(members, MAX_INCARNATION))
    tail_bytes = config.snapshot_tail_entries * (32 + len(largest.encode()))
    assert config.snapshot_tail_entries > 0
    assert tail_bytes + config.snapshot_bytes + config.max_uncommitted_bytes < 41472 - 1024
