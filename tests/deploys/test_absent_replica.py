"""A field keeps its data although one replica has been down since before the field was added."""

import pytest

from quorate import SchemaDiffers
from tests.deploys.bank import BANK
from tests.deploys.scripted_bank import new_bank

pytestmark = pytest.mark.contract("T4")

FEES = BANK.replace("    total: int", "    total: int\n    fees: int").replace(
    "self.total += amount", "self.total += amount; self.fees += 1"
)
RENAMED = FEES.replace("fees", "charges")
DECLARED = RENAMED.replace("charges: int", "charges: Annotated[int, Was('fees')]")
UNRELATED = BANK.replace("    total: int", "    total: int\n    owner: str")
ALL = ("n1", "n2", "n3")


@pytest.fixture
def bank():
    """A cluster of three, in which n1 and n2 have written to a field that n3 has never had."""
    with new_bank(3) as bank:
        bank.start(BANK, *ALL)
        bank.call("deposit", 100)
        bank.stop()
        bank.start(FEES, "n1", "n2")
        bank.call("deposit", 100)
        bank.service.run(bank.service.timeout_s)
        yield bank


def state_of(bank, id):
    return bank.service.cluster.host(id).machine.inner


def test_undeclared_rename_is_refused_at_the_first_replica_and_the_remedy_works(bank):
    bank.stop(only="n1")
    with pytest.raises(SchemaDiffers, match=r'fees is missing.*Was\("fees"\)'):
        bank.start(RENAMED, "n1")

    bank.start(DECLARED, "n1")
    bank.stop(only="n2")
    bank.start(DECLARED, "n2", "n3")

    bank.call("deposit", 100)
    assert state_of(bank, "n1").charges == 2


@pytest.mark.parametrize("crashes", [False, True], ids=["closed", "crashed"])
def test_undeclared_rename_on_all_replicas_erases_nothing(bank, crashes):
    bank.stop(crashes)
    workers = bank.launch(RENAMED, *ALL)
    bank.service.run(15 * bank.service.timeout_s)
    assert all(not each.is_alive or each.process.why_not_ready() for each in workers)
    bank.stop()
    bank.refusals.clear()

    bank.start(FEES, *ALL)

    assert state_of(bank, "n1").fees == 1


def test_rollback_keeps_the_data_for_the_next_attempt(bank):
    bank.stop()
    bank.start(BANK, *ALL)
    bank.call("deposit", 100)
    bank.service.run(5 * bank.service.timeout_s)
    bank.stop()

    bank.start(FEES, *ALL)

    assert (bank.call("deposit", 100), state_of(bank, "n1").fees) == (400, 2)


def test_replica_that_has_missed_the_rollback_starts_with_a_later_release(bank):
    bank.stop()
    bank.start(BANK, "n1", "n3")
    bank.call("deposit", 100)
    bank.stop()
    bank.start(UNRELATED, "n1", "n3")

    bank.start(UNRELATED, "n2")

    assert bank.call("deposit", 100, at="n2") == 400
