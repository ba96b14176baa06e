"""What release 0.4.0 has logged replays as it ran, although the same commands are transactions afterwards."""

import json

import pytest

from tests.upgrade.releases import PREVIOUS, TODAYS, released


@pytest.mark.contract("T2")
def test_earlier_entries_keep_their_partial_effects_and_the_order_of_their_sets(tmp_path):
    def run(program, level):
        return json.loads(program.run_file("half_bank.py", tmp_path / "n1", level))

    assert run(released(PREVIOUS), 7) == [[100, []], True, [80, [8]]]
    assert run(TODAYS, 8) == [[80, [8]], False, [80, [8, 1]]]
    assert run(TODAYS, 8) == [[80, [8, 1]], False, [80, [8, 1, 1]]]
