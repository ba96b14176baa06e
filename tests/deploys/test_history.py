"""The model of the `releases` workload lets a field lose its data only in a rollback, and only as a whole."""

import pytest

from quorate.transport_sim.world.checker_state import InvariantError
from tests.deploys.history import History
from tests.deploys.shop import Release


def check(rollbacks, kept):
    """Check a state in which a field has kept some of the writes of entries 1 to 3."""
    history = History(Release(fields=("notes",)))
    history.commands = {number: ("tip", number) for number in (1, 2, 3)}
    history.rollbacks = rollbacks
    return history.check([("tip", number, number, 0) for number in history.commands], {"notes": kept})


@pytest.mark.parametrize("kept", [[1, 2, 3], [3]])
def test_rollback_may_discard_the_earlier_writes(kept):
    assert check([(2, ())], kept) == 0


@pytest.mark.parametrize(
    ("rollbacks", "kept"),
    [([], [3]), ([(2, ("notes",))], [3]), ([(2, ())], [2, 3]), ([(2, ())], [])],
    ids=["no rollback", "the field remains", "some earlier writes", "a later write"],
)
def test_any_other_loss_is_a_violation(rollbacks, kept):
    with pytest.raises(InvariantError, match="cannot explain"):
        check(rollbacks, kept)
