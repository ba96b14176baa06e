"""Processes of the previous release and of this version, which meet on one host in a reload or its rollback."""

from contextlib import ExitStack, closing

import pytest

from tests.member.members import free_peers
from tests.member.workers import TALLY, Worker
from tests.support.waiting import until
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
        until(lambda: f"(pid {old.process.pid})" in new.log.read_text())
        assert (new(ADD), new.is_owner) == ((1, 1), False)
        old.exit()
        assert (new(ADD), new.is_owner) == ((2, 2), True)

        back = start("back", released(PREVIOUS))
        assert (back(ADD), back.is_owner) == ((3, 3), False)
        new.close()
        assert (back(ADD), back.is_owner) == ((4, 4), True)
