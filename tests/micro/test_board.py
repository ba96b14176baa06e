"""What users of a board can rely on."""

import asyncio
import subprocess
from pathlib import Path
from random import Random

import pytest

from quorate.micro.board import _UNKNOWN, NUMBERS, Board
from quorate.raft.config import Config
from quorate.raft.errors import InvalidConfig
from quorate.raft.membership import Configuration
from quorate.raft.ready import Restored
from tests.micropython.interpreters import micropython  # noqa: F401


def test_largest_value_replicates_and_an_oversized_value_is_rejected(micropython, tmp_path):  # noqa: F811
    command = [*micropython.argv, "-X", "heapsize=8m", "-m", "tests.micro.large_values", str(tmp_path)]
    ran = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, text=True, timeout=60, check=False
    )

    assert ran.stdout.splitlines() == ["stored True"] * 3 + ["Refused True"] * 3, ran.stderr


class Empty:
    def load(self):
        return Restored()


def test_command_numbering_starts_at_a_different_value_on_each_boot():
    # A leader that knows a number answers with what the command of that number came to.
    random = Random(1).randbytes
    initial_members = Configuration(("a", "b"))
    drawn = set()
    for _ in range(1000):
        board = Board("a", initial_members, Config(), lambda tell: Empty(), None, None, lambda: 0, random)
        drawn.add(board._number // NUMBERS)

    assert len(drawn) == 1000


def test_out_of_memory_while_sending_ends_the_command_as_unknown():
    class Exhausted:
        def send(self, messages):
            raise MemoryError

    board = Board("a", Configuration(("a", "b")), Config(), lambda tell: Empty(), Exhausted(), None, lambda: 0, bytes)

    answer = asyncio.run(asyncio.wait_for(board._ask("b", b"", 1000), 10))

    assert answer.result == _UNKNOWN


class Counter:
    def apply(self, entry):
        pass


class Unrestorable(Counter):
    def snapshot(self):
        return [b"1"]


class Unchunked(Unrestorable):
    def snapshot(self):
        return b"1"

    def restore(self, chunks):
        pass


@pytest.mark.parametrize(
    ("machine", "remedy"),
    [(object(), "apply"), (Counter, "an instance"), (Unrestorable(), "restore"), (Unchunked(), "list of bytes")],
)
def test_incomplete_state_machine_is_rejected_at_startup(machine, remedy):
    with pytest.raises(InvalidConfig, match=remedy):
        Board("a", Configuration(("a", "b")), Config(), lambda tell: Empty(), None, machine, lambda: 0, bytes)


@pytest.mark.parametrize("settings", [{"heartbeat_interval_ms": 1500}, {"quiescent_timeouts": 1}])
def test_job_is_rejected_if_heartbeats_are_too_rare_for_a_tenure(settings):
    config = Config(election_timeout_ms=5000, **settings)
    board = Board("a", Configuration(("a", "b")), config, lambda tell: Empty(), None, None, lambda: 0, bytes)

    with pytest.raises(InvalidConfig, match="for while_leader"):
        board.while_leader(asyncio.sleep)
