"""A schedule while the last release, whose ticks need no lease, is replaced by this one."""

from contextlib import ExitStack, closing
from itertools import count, pairwise

import pytest

from tests.member.members import free_peers
from tests.member.workers import TALLY, Worker
from tests.support.waiting import until
from tests.upgrade.programs import FOURTH, TODAYS, released

pytestmark = pytest.mark.contract("H13")

SCHEDULE = """
import os
def note(*words):
    with open({path!r}, "a") as file:
        print(*words, file=file)
@member.every(0.2, missed="all")
def job(tick):
    number = round(5 * tick.at.timestamp())
    note("begins", number, os.getpid(), tick.token)
    is_long = os.path.exists({path!r} + ".long")
    note("stops" if tick.lost.wait(7 if is_long else 0.12) else "ends", number, os.getpid(), tick.token)
"""


class Service(ExitStack):
    def __init__(self, folder, size):
        super().__init__()
        self.peers = free_peers(size)
        self._folder = folder
        self._path = folder / "ticks"
        self._path.touch()
        self._numbers = count()

    def start(self, name, program):
        settings = {"name": name, "peers": self.peers, "data_dir": str(self._folder / name)}
        settings |= {"election_timeout_ms": 1000, "wait_ready": False}
        log = self._folder / f"{next(self._numbers)}.log"
        worker = self.enter_context(closing(Worker(log, TALLY, settings, program)))
        assert worker(f"exec({SCHEDULE.format(path=str(self._path))!r}, globals())") is None
        assert worker("member.start()") is None
        return worker

    def events(self):
        return [(what, *map(int, rest)) for what, *rest in map(str.split, self._path.read_text().splitlines())]

    def wait_for_ticks(self, *workers):
        seen = len(self.events())
        pids = {worker.process.pid for worker in workers}
        until(lambda: sum(what == "ends" and pid in pids for what, _, pid, _ in self.events()[seen:]) >= 2)

    def check(self):
        events = self.events()
        for begin, end in zip(events[::2], events[1::2], strict=False):
            assert (begin[0], begin[1:]) == ("begins", end[1:]), "two ticks overlap"
        ended = {number for what, number, *_ in events if what == "ends"}
        assert ended == set(range(events[0][1], max(ended) + 1))
        assert all(before[3] <= after[3] for before, after in pairwise(events)), "a token goes back"


def test_rolling_upgrade_loses_no_tick_and_overlaps_none(tmp_path):
    with Service(tmp_path, 3) as service:
        workers = {name: service.start(name, released(FOURTH)) for name in service.peers}
        service.wait_for_ticks(*workers.values())
        for name in service.peers:
            workers[name].exit()
            new = workers[name] = service.start(name, TODAYS)
            assert new("member.wait_until_ready(60)") is None
            for leader in (name, "n3") if name != "n3" else ():
                new(f"member.cluster.transfer_leadership({leader!r}, timeout=60) and None")
                service.wait_for_ticks(workers[leader])
        service.wait_for_ticks(new)
        service.check()


@pytest.mark.extended
def test_old_process_that_outlasts_a_reload_leaves_leased_ticks_alone(tmp_path):
    with Service(tmp_path, 1) as service:
        owner = service.start("n1", released(FOURTH))
        service.wait_for_ticks(owner)
        new = service.start("n1", TODAYS)
        owner.exit()
        service.wait_for_ticks(new)
        old = service.start("n1", released(FOURTH))
        (tmp_path / "ticks.long").touch()  # longer than that release waits for another's tick
        service.wait_for_ticks(new)
        assert (old("member.ready"), new.is_owner) == (True, True)
        service.check()
