"""A member that is restoring its state machine reports its progress to a leader of either version."""

import json
from pathlib import Path

import pytest

from tests.upgrade.programs import TODAYS

LEADER = Path(__file__).with_name("restoring_leader.py")


@pytest.mark.contract("N7", "M10")
def test_leader_of_either_version_is_not_misled_by_restore_progress_reports(released):
    for program in (released, TODAYS):
        for step, before, after in json.loads(program.run_file(LEADER)):
            assert after == before, f"{program.name}: {step}"
