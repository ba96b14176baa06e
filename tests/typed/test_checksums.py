"""A replica compares its checksums with the verdict in the log."""

import pytest

from quorate import Machine
from quorate.raft.errors import StateDiffers
from quorate.raft.members.checksum_comparison import STATE
from quorate.typed.safety.checksums import state_table


@pytest.mark.contract("M16")
def test_verdict_stops_a_diverged_replica_whose_digest_comes_later():
    checksums = Machine().__quorate__.checksums
    checksums.judge(STATE, 7, True, state_table(1, {"accounts": 1}))

    with pytest.raises(StateDiffers, match="the field accounts"):
        checksums.check_state(7, state_table(2, {"accounts": 2}))
