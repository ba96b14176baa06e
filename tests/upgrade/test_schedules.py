"""A schedule continues from the progress that a release has stored."""

import time

import pytest

from tests.support.daemons import bootstrapper, ready
from tests.support.waiting import until
from tests.upgrade.journal import Journal
from tests.upgrade.releases import TODAYS, V0_3, V0_4, released

EXTENDED = pytest.mark.extended
OUTAGE_S = 1  # four ticks, which a new schedule would skip


@pytest.mark.contract("H13", "M10")
@pytest.mark.parametrize("has_snapshot", [False, pytest.param(True, marks=EXTENDED)], ids=["log", "snapshot"])
@pytest.mark.parametrize("how", ["closed", pytest.param("killed", marks=EXTENDED)])
@pytest.mark.parametrize("commit", [V0_3, V0_4])
def test_schedule_misses_no_tick_across_an_upgrade(commit, how, has_snapshot, tmp_path, closing):
    journal = Journal(tmp_path)
    member = closing(bootstrapper(tmp_path, *("--snapshot-entries", 10) * has_snapshot))

    def tick_under(program):
        ready(member.start(**program._replace(main="service").with_environment(journal.environment).launch))
        journal.wait_for([("ticked", member.process)])

    def has_saved():
        return any(member.data.glob("*.snap"))

    tick_under(released(commit))
    until(lambda: has_saved() == has_snapshot)
    if how == "closed":
        assert member.stop() == 0
    else:
        member.kill()
    assert has_saved() == has_snapshot
    last = int(journal.values("ticked")[-1])
    time.sleep(OUTAGE_S)

    tick_under(TODAYS)

    assert journal.missing_ticks() == set()
    assert int(journal.values("ticked", member.process)[0]) in (last, last + 1)  # the last may not be recorded as done
