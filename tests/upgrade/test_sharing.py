"""Processes of the last release and of this one, which meet on one host in a reload or its rollback."""

from contextlib import ExitStack, closing

import pytest

from tests.member.members import free_peers
from tests.member.workers import TALLY, Worker
from tests.support.waiting import until
from tests.upgrade.programs import FOURTH, LEVELS, TODAYS, released

ADD = "member.calls.add(timeout=60), member.local.total()"


@pytest.mark.contract("H11")
def test_either_release_attaches_to_the_other_and_takes_over_when_that_is_gone(tmp_path):
    settings = {"name": "n1", "peers": free_peers(1), "data_dir": str(tmp_path / "data")}
    settings |= {"feature_level": LEVELS[FOURTH], "election_timeout_ms": 500}
    with ExitStack() as stack:

        def start(name, program):
            worker = stack.enter_context(closing(Worker(tmp_path / f"{name}.log", TALLY, settings, program)))
            assert worker("member.start()") is None
            return worker

        old = start("old", released(FOURTH))
        new = start("new", TODAYS)
        until(lambda: f"(pid {old.process.pid})" in new.log.read_text())
        assert (new(ADD), new.is_owner) == ((1, 1), False)
        old.exit()
        assert (new(ADD), new.is_owner) == ((2, 2), True)

        back = start("back", released(FOURTH))
        assert (back(ADD), back.is_owner) == ((3, 3), False)
        new.close()
        assert (back(ADD), back.is_owner) == ((4, 4), True)


@pytest.mark.contract("H11")
def test_the_last_release_reads_the_owners_store_after_commands_that_it_cannot_apply(tmp_path):
    settings = {"name": "n1", "peers": free_peers(1), "data_dir": str(tmp_path / "data"), "election_timeout_ms": 500}
    source = "Tally = None"  # without a machine, only the version of Quorate tells the two apart
    read = "member.local_store.get('answer')"
    with (
        closing(Worker(tmp_path / "new.log", source, settings)) as new,
        closing(Worker(tmp_path / "old.log", source, settings, released(FOURTH))) as old,
    ):
        assert new("member.start()") is None
        assert new("member.put('answer', 'before', timeout=60)") is None
        assert old("member.start()") is None
        assert old(read) == b"before"

        # A copy that refused the queue's command would give this lease another id, and refuse the put.
        assert new("Queue(member, 'mail').put(1, delay=3600, key='k', timeout=60).isalnum()") is True
        assert old("member.txn().put('answer', 'after', lease=member.grant(3600)).commit(60).succeeded") is True
        assert old(read) == b"after"
        assert old.is_owner is False
