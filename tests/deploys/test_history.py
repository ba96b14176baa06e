"""The model of the `releases` workload lets a field lose none of its data."""

import pytest

from quorate.transport_sim.world.checker_state import InvariantError
from tests.deploys.history import History
from tests.deploys.shop import Release


def check(kept):
    """Check a state in which a field has kept some of the writes of entries 1 to 3."""
    history = History(Release(fields=("notes",)))
    history.commands = {number: ("tip", number) for number in (1, 2, 3)}
    return history.check([("tip", number, number, 0) for number in history.commands], {"notes": kept})


def test_field_with_all_its_writes_is_explained():
    assert check([1, 2, 3]) == 0


@pytest.mark.parametrize("kept", [[3], [2, 3], [1, 2], []])
def test_any_loss_is_a_violation(kept):
    with pytest.raises(InvariantError, match="cannot explain"):
        check(kept)
