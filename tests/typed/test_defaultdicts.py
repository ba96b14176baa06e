"""A query that reads a missing key of a `defaultdict` gets the default, and changes nothing."""

import json
import threading
from collections import OrderedDict, defaultdict
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any, TypedDict

import pytest

from quorate import Machine, command, query
from quorate.typed.defaultdicts import DefaultDicts
from tests.typed.calls import copy, do, request, saved


@dataclass
class Floor:
    counts: defaultdict[str, int] = field(default_factory=lambda: defaultdict(int))
    above: "Floor | None" = None


class Wing(TypedDict, total=False):
    counts: defaultdict[str, int]


class Hotel(Machine):
    guests: defaultdict[str, list[str]]
    nested: defaultdict[str, defaultdict[str, int]]
    floors: OrderedDict[str, Floor]
    rows: list[tuple[int, Wing | None]]
    abstract: Mapping[str, int]

    @command
    def build(self) -> None:
        self.guests = defaultdict(list)
        self.guests["a"].append("ann")
        self.nested["a"] = defaultdict(int, b=1)
        self.floors["a"] = floor = Floor()
        floor.above = Floor(above=floor)
        self.rows = [(0, None), (1, {}), (2, {"counts": defaultdict(int)})]
        self.abstract = defaultdict(int)

    @query
    def look(self, how: str) -> Any:
        return READS[how](self)

    @query
    def everything(self) -> defaultdict[str, defaultdict[str, int]]:
        return self.nested


def swallowing(hotel):
    try:
        return list(hotel.nested)
    except BaseException:
        return None


def matching(hotel):
    match hotel.nested:
        case {"a": inner}:
            return inner["x"]


READS = {
    "flat": lambda hotel: [hotel.guests["x"], hotel.guests["a"], len(hotel.guests)],
    "nested": lambda hotel: [hotel.nested["x"]["y"], hotel.nested["a"]["x"], hotel.nested["a"]["y"]],
    "get": lambda hotel: [hotel.nested.get("x"), hotel.nested.get("a")["x"], "x" in hotel.nested, len(hotel.nested)],
    "iterated": lambda hotel: [hotel.guests["x"], *[each["x"] for each in hotel.nested.values()]],
    "cycle": lambda hotel: hotel.floors["a"].above.counts["x"],
    "row": lambda hotel: hotel.rows[2][1]["counts"]["x"],
    "abstract": lambda hotel: hotel.abstract["x"],
    "json": lambda hotel: json.dumps(hotel.nested),
    "class": lambda hotel: isinstance(hotel.nested, dict),
    "text": lambda hotel: f"{hotel.nested}"[:12],
    "operator": lambda hotel: list(hotel.nested | {"z": 1}),
    "reversed": lambda hotel: list(reversed(hotel.nested)),
    "equal": lambda hotel: hotel.nested == {"a": {"b": 1}},
    "copied": lambda hotel: deepcopy(hotel.nested)["a"]["x"],
    "swallowing": swallowing,
    "matching": matching,
}


def built():
    hotel = Hotel()
    do(hotel, "build")
    return hotel


@pytest.mark.parametrize("make", [built, lambda: copy(built())], ids=["built", "restored"])
@pytest.mark.parametrize("how", READS)
def test_query_answers_as_python_would_and_changes_nothing(how, make):
    hotel = make()
    before = saved(hotel)

    assert do(hotel, "look", how) == READS[how](built())
    hotel.watcher(request(hotel, "look", how))()

    assert saved(hotel) == before


def test_query_returns_a_whole_field():
    assert do(built(), "everything") == {"a": {"b": 1}}


@pytest.mark.parametrize("error", [KeyError, TypeError, KeyboardInterrupt])
def test_failed_query_changes_nothing(monkeypatch, error):
    def fail(hotel):
        raise error(hotel.guests["x"], hotel.nested["a"]["x"])

    monkeypatch.setitem(READS, "fail", fail)
    hotel = built()

    with pytest.raises(error):
        do(hotel, "look", "fail")

    assert saved(hotel) == saved(built())


def test_lookup_by_key_does_not_visit_the_other_items(monkeypatch):
    monkeypatch.delattr(DefaultDicts, "_whole")

    assert do(built(), "look", "nested") == [0, 0, 0]


@pytest.mark.parametrize(
    "observe",
    [saved, lambda hotel: b"".join(hotel.__quorate__.comparable()[1]), lambda hotel: do(hotel, "everything")],
    ids=["snapshot", "digest", "query"],
)
def test_other_threads_never_see_the_keys_of_a_running_query(monkeypatch, observe):
    hotel, seen = built(), []
    other = threading.Thread(target=lambda: seen.append(observe(hotel)))

    def pause(stand_in):
        stand_in.nested["x"]
        other.start()
        other.join(0.05)  # without the lock, it would finish now

    monkeypatch.setitem(READS, "pause", pause)
    do(hotel, "look", "pause")
    other.join()

    assert seen == [observe(built())]
