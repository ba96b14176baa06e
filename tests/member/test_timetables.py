"""Cron expressions and `tick.at`, above all on the days when the clocks change."""

import pickle
from bisect import bisect_right
from copy import deepcopy
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import islice, pairwise
from zoneinfo import ZoneInfo, available_timezones

import pytest
from cronsim import CronSim
from pydantic import BaseModel

from quorate import InvalidConfig, Machine, Member, Queue, command
from quorate.member.timetables import Cron
from tests.member.members import T

pytestmark = pytest.mark.contract("H13")

DAY_S = 86_400
MINUTE = timedelta(minutes=1)
NEW_YEAR = datetime(2027, 1, 1, tzinfo=UTC)
BERLIN = ZoneInfo("Europe/Berlin")

# The oracle parses nothing: each expression comes with its meaning.
RHYTHMS = {
    "*/30 0 * * 0": lambda at: at.minute % 30 == 0 and at.hour == 0 and at.weekday() == 6,
    "*/20 23-0 ? * FRI-SUN": lambda at: at.minute % 20 == 0 and at.hour in (23, 0) and at.weekday() >= 4,
    "*/15 2 * * *": lambda at: at.minute % 15 == 0 and at.hour == 2,
    "45 */2 * * *": lambda at: at.minute == 45 and at.hour % 2 == 0,
    "@hourly": lambda at: at.minute == 0,
}
FIXED_TIMES = {
    "@daily": lambda at: at.minute == 0 and at.hour == 0,
    "30 0 * * 0": lambda at: at.minute == 30 and at.hour == 0 and at.weekday() == 6,
    "30 23 * * 6": lambda at: at.minute == 30 and at.hour == 23 and at.weekday() == 5,
    "0,40 22-3 * * *": lambda at: at.minute in (0, 40) and not 3 < at.hour < 22,
}


def in_ms(at):
    return round(1000 * at.timestamp())


def ticks_of(cron, since, count):
    found = [in_ms(since)]
    for _ in range(count):
        found.append(cron.after(found[-1]))
    return [cron.moment(at_ms) for at_ms in found[1:]]


def ticks_of_fixed_time(matches, readings):
    """A fixed time is due when the clock first reaches or passes it."""
    reached = min(readings.values())
    for at_ms, reading in readings.items():
        while reached < reading:
            reached += MINUTE
            if matches(reached):
                yield at_ms


def check_changes(name, year):
    """Compare `Cron` with reading the clock every minute around each change; return the number of changes."""
    zone = ZoneInfo(name)
    first_s = int(NEW_YEAR.replace(year=year).timestamp())
    changes_s = [
        at_s
        for at_s in range(first_s, first_s + 365 * DAY_S, 3600)
        if datetime.fromtimestamp(at_s, zone).utcoffset() != datetime.fromtimestamp(at_s - 3600, zone).utcoffset()
    ]
    for change_s in changes_s:
        minutes_s = range(change_s - 9 * DAY_S, change_s + 9 * DAY_S, 60)
        readings = {1000 * at_s: datetime.fromtimestamp(at_s, zone).replace(tzinfo=None) for at_s in minutes_s}
        for expression, matches in (RHYTHMS | FIXED_TIMES).items():
            if expression in RHYTHMS:
                expected = [at_ms for at_ms, reading in readings.items() if matches(reading)]
            else:
                expected = sorted(set(ticks_of_fixed_time(matches, readings)))
            cron = Cron(expression, name)
            assert len(set(map(cron.moment, expected))) == len(expected)
            for at_s in (change_s - DAY_S, *range(change_s - 4800, change_s + 4801, 1200)):
                for at_ms in (1000 * at_s - 1, 1000 * at_s):
                    index = bisect_right(expected, at_ms)
                    found = [cron.latest(at_ms), cron.after(at_ms)]
                    assert found == expected[index - 1 : index + 1], (name, expression, cron.moment(at_ms))
    return len(changes_s)


@pytest.mark.parametrize(
    ("name", "year"),
    [
        ("America/Santiago", 2024),
        ("America/Havana", 2024),
        ("Asia/Beirut", 2024),
        pytest.param("America/Nuuk", 2024, marks=pytest.mark.extended),  # skips the last hour of a day
        ("Australia/Lord_Howe", 2024),  # by half an hour
        pytest.param("Pacific/Apia", 2011, marks=pytest.mark.extended),  # skips a whole day
    ],
)
def test_cron_agrees_with_reading_the_clock_every_minute(name, year):
    assert check_changes(name, year) >= 2


@pytest.mark.extended
def test_cron_agrees_with_the_clock_in_every_kind_of_zone():
    days = [datetime(2024, 1, 1, tzinfo=UTC) + timedelta(days=count) for count in range(366)]
    zones = map(ZoneInfo, sorted(available_timezones()))
    by_offsets = {tuple(day.astimezone(zone).utcoffset() for day in days): zone.key for zone in zones}
    assert sum(check_changes(name, 2024) for name in by_offsets.values()) > 40


@pytest.mark.parametrize(
    ("expression", "meaning"),
    [
        ("@midnight", "0 0 * * *"),
        (" @Weekly ", "0 0 * * SUN"),
        ("@monthly", "0 0 1 * *"),
        ("@yearly", "0 0 1 JAN *"),
        ("@annually", "0 0 1 JAN *"),
        ("0 9 ? * MON", "0 9 * * 1"),
        ("0 9 13 * ?", "0 9 13 * *"),
        ("0 9 * * sat-sun", "0 9 * * 6,0"),
        ("0 9 * * 7-1", "0 9 * * 0,1"),
        ("0 9 * * FRI-TUE/2", "0 9 * * 5,0,2"),
        ("58-1 12,22-6/3 * * *", "58,59,0,1 12,22,1,4 * * *"),
        ("0 9 30-2 NOV-FEB *", "0 9 30,31,1,2 11,12,1,2 *"),
        *[(same, same) for same in ("0 9 L * *", "0 9 LW * *", "0 9 * * 5L,MON#2", "5/15 9 * * 0-7", "0 9 29 2 *")],
    ],
)
def test_expression_has_its_meaning_and_no_warning(expression, meaning, logged):
    assert ticks_of(Cron(expression, "UTC"), NEW_YEAR, 30) == list(islice(CronSim(meaning, NEW_YEAR), 30))
    assert logged == []


@pytest.mark.parametrize(("expression", "days"), [("0 9 13 * FRI", [1, 8, 13]), ("0 9 */2 * FRI", [1, 15, 29])])
def test_day_or_weekday_must_match_unless_one_begins_with_a_star(expression, days):
    assert [at.day for at in ticks_of(Cron(expression, "UTC"), NEW_YEAR, 3)] == days


@pytest.mark.parametrize(
    ("expression", "problem"),
    [
        ("@reboot", "@daily"),
        ("? 9 * * *", "bad minute"),
        ("0 24-6 * * *", "bad hour"),
        ("0 22-6/0 * * *", "bad hour"),
        ("0 9 * * 8-1", "bad day-of-week"),
        ("*/30 2 * 3 0L", "never matches"),
    ],
)
def test_mistake_is_rejected(expression, problem):
    with pytest.raises(InvalidConfig, match=problem):
        Cron(expression, BERLIN)


@pytest.mark.parametrize(
    ("expression", "interval"),
    [
        ("*/90 * * * *", "90 minutes"),
        ("*/45 * * * *", "45 minutes"),
        ("0 0-23/36 * * *", "36 hours"),
        ("0 0 */14 * *", "14 days"),
        ("*/60 */24 */1 */3 *", None),
        ("0 9-17/5 * * *", None),
    ],
)
def test_step_that_is_no_interval_warns(expression, interval, logged):
    Cron(expression, "UTC")
    assert [f"does not mean every {interval}" in line for line in logged] == ([True] if interval else [])


@pytest.fixture
def night():
    return ticks_of(Cron("*/30 * * * *", BERLIN), datetime(2024, 10, 26, 23, tzinfo=UTC), 6)


def test_times_in_a_repeated_hour_are_distinct_ordered_and_in_their_zone(night):
    assert len({*night, *deepcopy(night), *pickle.loads(pickle.dumps(night))}) == len(night)
    assert all(at < later for at, later in pairwise(night))
    for at in night:
        plain = datetime.fromtimestamp(at.timestamp(), BERLIN)
        assert (f"{at:%c %z %Z}", at.fold, at.dst()) == (f"{plain:%c %z %Z}", plain.fold, plain.dst())
        assert at.tzinfo.key == "Europe/Berlin"
        assert at.replace(hour=0) == plain.replace(hour=0)
        assert at - timedelta(days=1) == plain - timedelta(days=1)
        assert [in_ms(other.astimezone(at.tzinfo)) for other in night] == list(map(in_ms, night))


@dataclass
class Bill:
    at: datetime


class Receipt(BaseModel):
    at: datetime


class Meter(Machine):
    billed: dict[datetime, tuple[Bill, Receipt]]

    @command
    def bill(self, at: datetime, bill: Bill, receipt: Receipt) -> bool:
        is_new = at not in self.billed
        self.billed[at] = (bill, receipt)
        return is_new


def test_times_stay_distinct_in_a_machine_and_in_a_queue(tmp_path, night):
    for is_new in (True, False):
        with Member(Meter, dev=True, data_dir=tmp_path) as member:
            bills = Queue(member, "bills", Bill)
            for at in night:
                assert member.calls.bill(at, Bill(at), Receipt(at=at)) is is_new
                bills.put(Bill(at))
                with bills.take(timeout=T) as job:
                    assert [other for other in night if other == job.value.at] == [at]
