"""A history of clients, as `quorate sim check` reads it."""

import json

from quorate.transport_sim.histories.files import read_history
from quorate.transport_sim.histories.validation import KV, LIST, InvalidHistory
from tests.fuzz.strange_file import file_of

FILE = file_of("history.ndjson")
OPERATIONS = [
    {"process": 0, "op": "put", "key": "k", "value": "a", "start": 0.5, "end": 1, "result": None},
    {"process": 1, "op": "get", "key": "k", "start": 0, "end": 2, "result": "a"},
    {"process": 0, "op": "append", "key": "k", "value": "b", "start": 3, "end": None},
]


def samples():
    return ["".join(json.dumps(operation) + "\n" for operation in OPERATIONS).encode()]


def parse(data):
    FILE.write_bytes(data)
    is_good = False
    for model in (LIST, KV):
        try:
            is_good = bool(read_history(FILE, model))
        except InvalidHistory as error:
            assert len(str(error)) < 2_000, error
    return is_good
