"""Reading, writing and validating history files."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.transport_sim.histories import (
    MODELS,
    InvalidHistory,
    Operation,
    UnknownModel,
    check,
    read_history,
    write_history,
)
from tests.transport_sim.histories.executed import executed

PUT = {"process": 3, "op": "put", "key": "x", "value": "a", "start": 1.25, "end": 1.5}
GET = {"process": 3, "op": "get", "key": "x", "result": "a", "start": 2, "end": 2}
CAS = {"process": 3, "op": "cas", "key": "x", "expected": None, "value": "b", "result": True, "start": 3, "end": 4}


def read(tmp_path, *lines, model="kv"):
    file = tmp_path / "history.ndjson"
    texts = [line if isinstance(line, bytes) else json.dumps(line).encode() for line in lines]
    file.write_bytes(b"\n".join(texts) + b"\n")
    return read_history(file, model)


def without(fields, *names):
    return {name: value for name, value in fields.items() if name not in names}


def test_lines_are_parsed_into_operations(tmp_path):
    operations = read(tmp_path, PUT, b"", GET, CAS, {**PUT, "start": 9, "end": None})

    assert operations == [
        Operation(3, "put", "x", "a", None, None, 1.25, 1.5, line=1),
        Operation(3, "get", "x", None, None, "a", 2, 2, line=3),
        Operation(3, "cas", "x", "b", None, True, 3, 4, line=4),
        Operation(3, "put", "x", "a", None, None, 9, None, line=5),
    ]


def test_history_may_have_a_byte_order_mark_and_crlf_line_endings(tmp_path):
    put, get = (json.dumps(fields).encode() for fields in (PUT, GET))

    assert read(tmp_path, b"\xef\xbb\xbf" + put + b"\r", get + b"\r", b"\r", b"") == read(tmp_path, PUT, GET)
    with pytest.raises(InvalidHistory, match="line 1: byte 1 is not UTF-8; save the file as UTF-8"):
        read(tmp_path, json.dumps(PUT).encode("utf-16"))


def test_inapplicable_fields_may_be_null(tmp_path):
    everything = {**without(GET, "result"), "value": None, "expected": None, "result": None, "consistency": "stale"}

    assert read(tmp_path, everything)[0].is_stale


@pytest.mark.parametrize("model", sorted(MODELS))
def test_history_round_trips_through_a_file(tmp_path, model):
    operations = executed(1, model, 100, unknown=0.2, keys=3)
    file = tmp_path / "history.ndjson"

    write_history(file, operations)

    assert read_history(file, model) == operations


def test_stale_reads_are_written_with_their_age(tmp_path):
    operations = [
        Operation(0, "get", "x", result="a", start=1, end=2, consistency="stale", age=0.5, line=1),
        Operation(0, "get", "x", result="a", start=2, end=3, consistency="lease", line=2),
    ]

    write_history(tmp_path / "h", operations)

    assert read_history(tmp_path / "h", "kv") == operations


@pytest.mark.parametrize(
    ("line", "field", "text"),
    [
        (b"{", "line", "invalid JSON at column"),
        (b"\xff{}", "line", "byte 1 is not UTF-8"),
        (b"[1]", "line", "it is a list, not an object"),
        (b'{"process": NaN}', "line", "NaN is not valid in JSON"),
        (b'{"process": 1, "process": 1}', "line", "'process' occurs twice"),
        (b"[" * 100_000, "line", "nested too deeply"),
        (b"1" * 10_000, "line", "Exceeds the limit"),
        (without(PUT, "process"), "process", "it is missing"),
        (without(PUT, "op"), "op", "it is missing"),
        (without(PUT, "key"), "key", "it is missing"),
        (without(PUT, "start"), "start", "it is missing"),
        (without(PUT, "end"), "end", "it is missing; write null"),
        (without(GET, "result"), "result", "it is missing"),
        (without(CAS, "expected"), "expected", "it is missing"),
        (without(CAS, "value"), "value", "it is missing"),
        ({**PUT, "vlaue": 1}, "vlaue", "unknown field; the fields are process"),
        ({**PUT, "process": "3"}, "process", "'3' is not a process id"),
        ({**PUT, "process": -1}, "process", "-1 is not a process id; an integer from 0"),
        ({**PUT, "process": True}, "process", "True is not a process id"),
        ({**PUT, "op": "add"}, "op", "model kv has no 'add'; one of get, put, append, cas, delete"),
        ({**PUT, "op": ["put"]}, "op", "model kv has no"),
        ({**PUT, "key": 7}, "key", "7 is not a valid key; a string"),
        ({**PUT, "key": "k" * 1025}, "key", "at most 1024 characters"),
        ({**PUT, "start": None}, "start", "None is not a time"),
        ({**PUT, "start": "1"}, "start", "'1' is not a time"),
        ({**PUT, "start": True}, "start", "True is not a time"),
        (json.dumps(PUT).replace("1.25", "1e999").encode(), "start", "inf is not a time"),
        ({**PUT, "end": 1.2}, "end", "1.2 is before the start, 1.25"),
        ({**PUT, "end": "never"}, "end", "'never' is not a time; .* or null if there was no answer"),
        ({**PUT, "value": None}, "value", 'put cannot have a null value; null means "absent"'),
        ({**PUT, "value": 5}, "value", "5 is not a string; .* --model register"),
        ({**PUT, "expected": "a"}, "expected", "expected null for a put"),
        ({**PUT, "result": "a"}, "result", "expected null for a put, got 'a'"),
        ({**PUT, "end": None, "result": True}, "result", "the operation has a result but no end time"),
        ({**GET, "value": "a"}, "value", "expected null for a get"),
        ({**GET, "result": 5}, "result", "5 is not a string"),
        ({**CAS, "result": None}, "result", "None is not a valid result of cas; expected true or false"),
        ({**CAS, "result": 1}, "result", "1 is not a valid result of cas"),
        ({**CAS, "expected": 1}, "expected", "1 is not a string"),
        ({**without(PUT, "value"), "op": "delete", "result": "a"}, "result", "'a' is not a valid result of delete"),
        ({**PUT, "consistency": "stale"}, "consistency", "a put cannot be stale"),
        (
            {**GET, "consistency": "eventual"},
            "consistency",
            "'eventual' is not a consistency level; one of linearizable, lease, stale",
        ),
        ({**GET, "consistency": ["stale"]}, "consistency", "is not a consistency level"),
        ({**GET, "age": 1}, "age", "a linearizable get has no age"),
        ({**GET, "consistency": "stale", "age": -1}, "age", "-1 is not a valid age; expected seconds, 0 or more"),
    ],
)
def test_invalid_line_is_reported_with_its_number_and_field(tmp_path, line, field, text):
    with pytest.raises(InvalidHistory, match=text) as caught:
        read(tmp_path, {**PUT, "start": 0, "end": 1}, line)

    assert (caught.value.line, caught.value.field) == (2, field)
    assert caught.value.bound
    assert str(caught.value).startswith("line 2")


@pytest.mark.parametrize(
    ("model", "fields", "field", "text"),
    [
        ("register", {**PUT, "value": {"a": [None]}}, None, None),
        ("register", {**PUT, "value": json.loads("[" * 70 + "]" * 70)}, "value", "more than 64 levels"),
        ("register", {**PUT, "op": "append"}, "op", "model register has no 'append'"),
        ("list", {**GET, "result": "a"}, "result", "'a' is not a list"),
        ("list", {**GET, "result": [1, None]}, None, None),
        ("list", {**PUT, "op": "append", "value": None}, "value", "append cannot have a null value"),
        ("counter", {**PUT, "op": "add", "value": 1.5}, "value", "1.5 is not an integer; .* smaller units"),
        ("counter", {**PUT, "op": "add", "value": 2.0}, None, None),
        ("counter", {**PUT, "op": "add", "value": True}, "value", "True is not an integer"),
        ("counter", {**GET, "result": 0.5}, "result", "0.5 is not an integer"),
    ],
)
def test_values_are_validated_for_each_model(tmp_path, model, fields, field, text):
    if field is None:
        assert len(read(tmp_path, fields, model=model)) == 1
        return
    with pytest.raises(InvalidHistory, match=text) as caught:
        read(tmp_path, fields, model=model)
    assert caught.value.field == field


def test_overlapping_operations_of_one_process_are_rejected(tmp_path):
    with pytest.raises(InvalidHistory, match="during its operation on line 1, which ends at 1.5") as caught:
        read(tmp_path, PUT, {**GET, "key": "y", "start": 1.4})

    assert (caught.value.line, caught.value.field) == (2, "start")


def test_process_may_continue_at_the_same_instant_or_after_an_unanswered_operation(tmp_path):
    unknown = {**PUT, "end": None}

    assert len(read(tmp_path, unknown, unknown, {**PUT, "start": 1.25}, {**GET, "start": 1.5})) == 4


def test_line_length_and_operation_count_are_limited(tmp_path, monkeypatch):
    monkeypatch.setattr("quorate.transport_sim.histories.files.MAX_LINE_BYTES", 200)
    with pytest.raises(InvalidHistory, match="line 2: it is too long; at most 200 bytes"):
        read(tmp_path, PUT, {**PUT, "value": "a" * 200})
    monkeypatch.setattr("quorate.transport_sim.histories.files.MAX_OPERATIONS", 2)
    with pytest.raises(InvalidHistory, match="line 3: there are too many operations; at most 2 operations"):
        read(tmp_path, {**PUT, "end": None}, {**PUT, "end": None}, {**PUT, "end": None})


@given(st.binary(max_size=60))
def test_arbitrary_bytes_are_read_or_rejected(tmp_path_factory, data):
    file = tmp_path_factory.mktemp("any") / "history"
    file.write_bytes(data)
    try:
        assert read_history(file, "register") == []
    except InvalidHistory as error:
        assert error.line >= 1


def test_operations_and_model_passed_to_check_are_validated():
    with pytest.raises(InvalidHistory, match="an operation, field 'op': model kv has no 'add'"):
        check([Operation(0, "add", "x", 1)], "kv")
    with pytest.raises(InvalidHistory, match="a set is not a JSON value"):
        check([Operation(0, "put", "x", {1})], "register")
    with pytest.raises(UnknownModel, match="unknown model 'stack'; use one of register, kv, list, counter"):
        check([], "stack")
    with pytest.raises(UnknownModel):
        read_history("nowhere", "stack")
