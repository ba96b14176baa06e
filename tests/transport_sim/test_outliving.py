"""Client state that outlives a run is detected and reverted."""

from collections import defaultdict

from quorate.transport_sim.workloads.outliving import OutlivingVariables

BUSY = {}
NESTED = {"a": []}
COUNT = 0


class Board:
    def __init__(self):
        self.notes = []


BOARD = Board()


def note(client):
    global COUNT
    COUNT += 1
    BUSY[client] = True
    help_to_note(client)
    BOARD.notes.append(client)


def help_to_note(client):
    NESTED["a"].append(client)


def test_changed_global_and_closure_variables_are_reported_and_can_be_reset():
    total = 0
    seen = defaultdict(int)
    untouched = {"x": 1}

    def count(client):
        nonlocal total
        total += len(untouched)
        seen[client] += 1

    variables = OutlivingVariables([note, count])
    assert variables.changed() == []
    note("c1")
    count("c1")
    assert variables.changed() == ["BOARD", "BUSY", "COUNT", "NESTED", "seen", "total"]
    with variables.initial_values():
        assert (total, COUNT, BUSY, NESTED, BOARD.notes, dict(seen)) == (0, 0, {}, {"a": []}, [], {})
        note("c2")
    assert (total, COUNT, BUSY, NESTED, BOARD.notes, seen["c1"]) == (1, 1, {"c1": True}, {"a": ["c1"]}, ["c1"], 1)
