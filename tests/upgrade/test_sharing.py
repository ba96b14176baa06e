"""Processes of the previous release and of this version, which meet on one host in a reload or its rollback."""

from contextlib import ExitStack, closing

import pytest

from tests.member.members import free_peers
from tests.member.workers import TALLY, Worker
from tests.upgrade.releases import PREVIOUS, PREVIOUS_LEVEL, TODAYS, released

ADD = "member.calls.add(timeout=60), member.local.total()"


@pytest.mark.contract("H11")
def test_either_release_attaches_to_the_other_and_takes_over_when_that_is_gone(tmp_path):
    settings = {"name": "n1", "peers": free_peers(1), "data_dir": str(tmp_path / "data")}
    settings |= {"feature_level": PREVIOUS_LEVEL, "election_timeout_ms": 500}
    with ExitStack() as stack:

        def start(name, program):
            worker = stack.enter_context(closing(Worker(tmp_path / f"{name}.log", TALLY, settings, program)))
            assert worker("member.start()") is None
            return worker

        old = start("old", released(PREVIOUS))
        new = start("new", TODAYS)
        assert (new(ADD), old(ADD)) == ((1, 1), (2, 2))
        old.exit()
        assert (new(ADD), new.is_owner) == ((3, 3), True)

        back = start("back", released(PREVIOUS))
        assert (back(ADD), new(ADD)) == ((4, 4), (5, 5))
        new.close()
        assert (back(ADD), back.is_owner) == ((6, 6), True)
