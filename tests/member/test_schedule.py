"""`cron` and `every`. `tests/workers/schedules.py` has them under faults."""

import asyncio
import threading
from datetime import UTC, datetime
from itertools import pairwise

import pytest

from quorate import AsyncMember, InvalidConfig
from quorate.cli.commands.status import _report
from quorate.member.timetables import Cron
from quorate.runtime.schedules import Progress, as_datetime
from tests.member.members import T, async_running, create, line_with, running
from tests.support.daemons import CHECKOUT
from tests.support.waiting import until

pytestmark = pytest.mark.contract("H13")

KEY = "quorate/schedules/job"
HOUR_MS = 3_600_000


def job(tick):
    pass


@pytest.mark.parametrize(
    ("expression", "start", "ticks"),
    [
        ("30 2 * * *", "2027-03-27T12:00Z", ["28 03:00+0200", "29 02:30+0200"]),
        ("30 2 * * *", "2027-10-30T12:00Z", ["31 02:30+0200", "01 02:30+0100"]),
        ("30 2 * * *", "2027-10-31T01:10Z", ["01 02:30+0100"]),
        ("30 * * * *", "2027-10-31T00:00Z", ["31 02:30+0200", "31 02:30+0100", "31 03:30+0100"]),
        ("0 9 * * 1-5", "2027-01-01T08:00Z", ["04 09:00+0100"]),
    ],
    ids=["skipped hour", "repeated hour", "start in the repeated hour", "hourly", "weekend"],
)
def test_cron_follows_its_time_zone(expression, start, ticks):
    cron, at_ms = Cron(expression, "Europe/Berlin"), int(1000 * datetime.fromisoformat(start).timestamp())
    for tick in ticks:
        at_ms = cron.after(at_ms)
        assert f"{as_datetime(at_ms, cron.zone):%d %H:%M%z}" == tick
        assert cron.latest(at_ms) == cron.latest(cron.after(at_ms) - 1) == at_ms


@pytest.mark.parametrize(
    ("decorate", "problem"),
    [
        (lambda member: member.cron("0 25 * * *"), "bad hour"),
        (lambda member: member.cron("0 0 31 2 *"), "bad day-of-month"),
        (lambda member: member.cron("0 0 9 * * *"), "five fields"),
        (lambda member: member.cron(job), "five fields"),
        (lambda member: member.cron("0 9 * * *", timezone="Berlin"), "Europe/Berlin"),
        (lambda member: member.every(job), "seconds=30"),
        (lambda member: member.every(seconds=0), "seconds=30"),
        (lambda member: member.every(1, missed="some")(job), '"one", "all" or "none"'),
        (lambda member: member.every(1, grace=-1)(job), "grace"),
        (lambda member: member.every(1, warn_after="1m")(job), "warn_after"),
        (lambda member: member.every(1)(lambda: None), "one argument, the tick"),
        (lambda member: member.every(1)(asyncio.sleep), "a plain function"),
        (lambda member: member.every(1)(member.every(2)(job)), "no other schedule"),
    ],
)
def test_mistake_fails_when_the_function_is_decorated(tmp_path, decorate, problem):
    with pytest.raises(InvalidConfig, match=problem):
        decorate(*create(tmp_path, 1))


def test_failing_job_keeps_its_schedule_across_a_restart_and_shows_in_the_status(tmp_path, logged):
    (member,), ticks = create(tmp_path, 1), set()

    @member.every(seconds=0.2, missed="all")
    def job(tick):
        ticks.add(tick.at)
        raise ValueError("no paper")

    for count in (2, 8):
        with running([member]):
            until(lambda count=count: len(ticks) >= count)
            status = member.status(T)

    assert {(later - tick).total_seconds() for tick, later in pairwise(sorted(ticks))} == {0.2}
    assert "no paper" in line_with(logged, "the job job raised")
    (shown,) = status[0].node["schedules"]
    assert datetime.fromisoformat(shown["last"]) in ticks
    report = "\n".join(map(str, _report(status, False).renderables))
    assert f"schedule job (every 0.2 s): last {shown['last']} (failed)" in report
    assert f"; {shown['failures']} given up, most recently {shown['last']}" in report


def test_cancelled_tick_runs_again(tmp_path):
    (member,) = create(tmp_path, 1, kind=AsyncMember)

    async def main():
        ticks, seen = asyncio.Queue(), []

        @member.every(seconds=0.1, missed="none", grace=0.1)
        async def job(tick):
            ticks.put_nowait((tick.at, tick.attempt))
            await asyncio.Event().wait()

        for _ in range(2):
            async with async_running([member]):
                seen.append(await asyncio.wait_for(ticks.get(), T))
        return seen

    first, second = asyncio.run(main())
    assert first == second


@pytest.mark.parametrize(
    "stored",
    [
        Progress("every 0.1 s", 10**13, last_ms=10**13 - 100).encode(),
        Progress("0 0 1 1 * UTC", 10**13).encode(),
        Progress("every 0.1 s", -1).encode(),
        b"[not ours]",
    ],
    ids=["clock was far ahead", "other timetable", "invalid", "foreign"],
)
def test_schedule_begins_again_from_now(start, stored):
    (member,), ran = start(1), threading.Event()
    member.put(KEY, stored, timeout=T)
    assert member.status(T)[0].problem is None

    member.every(0.1, name="job")(lambda tick: ran.set())

    until(ran.is_set)


def test_new_timetable_owes_only_the_tick_that_was_due(start):
    (member,), ticks, began = start(1), [], datetime.now(UTC)
    member.put(KEY, Progress("every 3600 s", HOUR_MS).encode(), timeout=T)

    member.every(0.1, name="job", missed="all")(lambda tick: ticks.append(tick.at))

    until(lambda: len(ticks) > 1)
    assert ticks[0] == as_datetime(HOUR_MS)
    assert ticks[1] > began


def test_ticks_that_the_clock_jumps_over_are_missed(start, monkeypatch):
    (member,), ticks, clock = start(1), [], [1]
    monkeypatch.setattr("quorate.actors.runtime.timers.SystemWall.wall_ms", lambda _: clock[-1])

    member.every(3600, name="job", missed="none")(ticks.append)
    until(lambda: member.get(KEY, T))
    clock.append(5 * HOUR_MS + 1)

    until(lambda: (found := Progress.decode(member.get(KEY, T))) and found.next_ms == 6 * HOUR_MS)
    assert ticks == []


def test_golden_progress_resumes_with_its_unfinished_tick(start):
    (member,), ticks = start(1), []
    golden = (CHECKOUT / "tests/golden/schedule_1.json").read_bytes().strip()
    assert Progress.decode(golden).encode() == golden
    member.put(KEY, golden, timeout=T)

    member.cron("0 9 * * 1-5", "Europe/Berlin", name="job")(ticks.append)

    assert until(lambda: ticks)[0].at.isoformat() == "2026-12-29T09:00:00+01:00"
