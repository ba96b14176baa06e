"""The digest at a mark, and the snapshot that shares its chunks."""

import weakref
from contextlib import closing

import pytest

from quorate import Machine, command
from quorate.actors.runtime import slices
from quorate.raft.features import RELEASE_LEVEL, TRANSACTION_LEVEL
from quorate.typed import snapshots
from quorate.typed.errors import WrongState
from quorate.typed.releases import in_force
from quorate.typed.releases.in_force import Digest
from quorate.typed.safety.checksums import difference
from tests.deploys.bank import BANK, compiled
from tests.typed.calls import do, saved

pytestmark = pytest.mark.contract("T5")


def new_bank(level=TRANSACTION_LEVEL, amounts=range(40), source=BANK):
    bank = compiled(source)()
    typed = bank.__quorate__
    typed.use_level(level)
    typed.change_schema(typed.schema.decide([], is_complete=True, may_wait=False)[0])
    typed.switch(typed.offer())
    for amount in amounts:
        do(bank, "deposit", amount)
    return bank


def digest_of(machine):
    return Digest(machine.__quorate__, 1).finish()


@pytest.mark.contract("M10")
@pytest.mark.parametrize(("level", "payments"), [(RELEASE_LEVEL, "e4710544"), (TRANSACTION_LEVEL, "6423cc2f")])
def test_stored_seals_keep_their_meaning(level, payments):
    """The table for level 7 is from 0.4.0."""
    table = f"8b8984a0ceff550a4ca123cf8b89000000000000a87061796d656e7473ce{payments}a5746f74616cce23fe170d"

    assert digest_of(new_bank(level)).hex() == table


@pytest.mark.parametrize("level", [RELEASE_LEVEL, TRANSACTION_LEVEL])
def test_restored_state_has_the_digest_of_the_original(level):
    bank = new_bank(level)
    copy = new_bank(RELEASE_LEVEL + TRANSACTION_LEVEL - level)
    digest_of(copy)

    copy.restore([saved(bank)])

    assert digest_of(copy) == digest_of(bank)


def test_digest_names_the_field_whose_records_differ():
    one, other = (digest_of(new_bank(amounts=amounts)) for amounts in ([1, 2], [2, 1]))

    assert difference(one, other) == "the field payments"


@pytest.mark.parametrize("wider", ["list[Payment | None]", "list[Payment | str]", "list[Payment] | None"])
def test_class_with_a_wider_type_has_the_digest_of_the_code_in_force(wider):
    bank = new_bank()
    other = compiled(BANK.replace("list[Payment]", wider))()

    other.restore([saved(bank)])

    assert digest_of(other) == digest_of(bank)


@pytest.mark.parametrize("steps", [0, 2, 100], ids=["begun", "halfway", "complete"])
def test_snapshot_has_the_chunks_of_the_digest(steps):
    bank = new_bank()
    expected = saved(bank), digest_of(new_bank())
    digest = Digest(bank.__quorate__, 1)
    for _ in range(steps):
        digest.advance()
    bank.payments.clear()  # behind the machine's back, which another capture would show

    assert (saved(bank), digest.finish()) == expected
    assert (saved(bank), digest_of(bank)) == expected


def test_snapshot_at_level_7_is_not_the_trial_of_the_digest():
    bank = new_bank(RELEASE_LEVEL)
    expected = saved(bank)

    digest_of(bank)

    assert saved(bank) == expected


def deposit(bank):
    bank.pass_time(1)
    do(bank, "deposit", 1)


def add_field(bank):
    bank.__quorate__.switch(
        new_bank(source=BANK.replace("total: int", "total: int\n    owner: str")).__quorate__.offer()
    )


def restore(bank):
    bank.restore([saved(new_bank(amounts=[7]))])


@pytest.mark.parametrize("change", [deposit, add_field, restore])
def test_snapshot_after_a_change_is_of_the_new_state(change):
    bank, twin = new_bank(), new_bank()
    expected = digest_of(new_bank())
    digest = Digest(bank.__quorate__, 1)

    change(bank)
    change(twin)

    assert saved(bank) == saved(twin)
    assert digest.finish() == expected


def test_snapshot_fails_if_the_digest_could_not_read_the_state():
    bank = new_bank()
    object.__setattr__(bank.payments[30], "size", "large")

    assert digest_of(bank) == b""
    with pytest.raises(WrongState, match="size"):
        saved(bank)


def test_digest_that_pauses_and_is_abandoned_leaves_the_snapshot_whole():
    expected = saved(new_bank())
    for count in range(1, 12):
        bank = new_bank()
        with closing(slices.steps(Digest(bank.__quorate__, 1).finish, lambda: lambda: True)) as steps:
            for _ in zip(range(count), steps, strict=False):
                assert count % 2 or saved(bank) == expected

        assert saved(bank) == expected


def test_chunks_are_freed_once_no_reader_can_want_them():
    class Chunk:
        pass

    reader = iter(snapshots.Shared(Chunk() for _ in range(1000)))
    first = weakref.ref(next(reader))

    for _ in range(200):
        next(reader)

    assert first() is None


def test_step_of_a_digest_reads_a_few_large_chunks():
    class Archive(Machine):
        pages: list[bytes]

        @command
        def fill(self) -> None:
            self.pages = [bytes(snapshots.BATCH_BYTES) for _ in range(60)]

    archive = Archive()
    do(archive, "fill")
    chunks = len(list(archive.snapshot()))
    digest = Digest(archive.__quorate__, 1)
    steps = 0

    while digest.state is None:
        digest.advance()
        steps += 1

    assert chunks / in_force.MAX_STEP_CHUNKS - 1 <= steps <= chunks / in_force.MAX_STEP_CHUNKS + 3
