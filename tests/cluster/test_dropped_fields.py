"""Fields that a release lacks, through restarts of a whole cluster."""

import pytest

from quorate import LocalCluster, QuorateError
from tests.support.waiting import T, until
from tests.typed.lockstep import started

FULL = """
@dataclass
class Order:
    id: int
    note: str = ""

class Shop(Machine):
    version = 2
    orders: list[Order]
    legacy: int

    @command
    def place(self, id: int) -> None:
        self.orders.append(Order(id))
        self.orders[-1].note = "gift"
        self.legacy += 1
"""
LEAN = "\n".join(line for line in FULL.splitlines() if "note" not in line and "legacy" not in line)
NAMED = LEAN.replace("(Machine)", "(Machine, drops=['legacy', 'Order.note'])")
UNNAMED = LEAN.replace("version", "version = oldest")
RETURNING = FULL.replace("version", "version = oldest")


def run(source, size, directory, crashes=False):
    """Start a release, place an order, and return each member's machine."""
    shop = type(started(source)[0])
    with LocalCluster(size, machine=shop, directory=directory) as cluster:
        machines = [cluster.machine(f"n{number + 1}") for number in range(size)]
        until(lambda: all(each.__quorate__.schema.is_settled and each.__quorate__.release.code for each in machines))
        shop.on(cluster).place(1, timeout=T)
        until(lambda: len({len(each.orders) for each in machines}) == 1)
        for number in range(size if crashes else 0):
            cluster.kill(f"n{number + 1}")
    return machines


@pytest.mark.contract("T4")
@pytest.mark.parametrize(("second", "note", "size"), [(NAMED, "", 1), (UNNAMED, "gift", 3)], ids=["named", "unnamed"])
def test_only_named_data_is_lost(second, note, size, tmp_path):
    run(FULL, size, tmp_path)
    run(second, size, tmp_path, crashes=True)

    for machine in run(RETURNING, size, tmp_path):
        assert (machine.orders[0].note, len(machine.orders)) == (note, 3)


@pytest.mark.contract("T4")
def test_release_that_drops_fields_starts_once_no_write_to_them_is_left_to_replay(tmp_path, no_idle_snapshots):
    run(FULL, 1, tmp_path, crashes=True)
    shop = type(started(NAMED)[0])
    refused = pytest.raises(QuorateError, match="changes the effect of place")
    with refused, LocalCluster(1, machine=shop, directory=tmp_path) as cluster:
        shop.on(cluster).place(1, timeout=T)

    run(FULL, 1, tmp_path)

    assert {len(each.orders) for each in run(NAMED, 1, tmp_path)} == {3}
