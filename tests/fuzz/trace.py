"""A trace of the simulator, as `quorate sim explain` and others read it."""

import json

from quorate.transport_sim.traces.reading import TraceError, opened
from tests.fuzz.strange_file import file_of

FILE = file_of("trace.ndjson")
MEMBERS = [{"id": "n1", "part": "voter"}, {"id": "n2", "part": "witness"}]
POSITIONS = ("last_index", "last_term", "base_index", "commit_index", "applied_index", "durable_index")
EVENTS = [
    {"trace": "quorate", "version": 1, "kind": "run", "members": MEMBERS},
    {"at": 0, "event": "start", "node": "n1", "term": 0, "role": "follower", **dict.fromkeys(POSITIONS, 0)},
    {"at": 5, "event": "send", "node": "n1", "to": "n2", "id": 1, "message": {"type": "Vote", "term": 1}},
    {"at": 6, "event": "cut", "links": [["n1", "n2"]]},
    {"at": 7, "event": "configuration", "node": "n1", "index": 2, "voters": ["n1"], "outgoing": None},
    {"at": 9, "event": "end"},
]


def samples():
    return ["".join(json.dumps(event) + "\n" for event in EVENTS).encode()]


def parse(data):
    FILE.write_bytes(data)
    try:
        with opened(FILE) as trace:
            for _ in trace.events():
                pass
    except TraceError as error:
        assert len(str(error)) < 2_000, error
        return False
    return True
