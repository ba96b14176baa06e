import json

import pytest

from quorate.transport_sim.traces import reading
from quorate.transport_sim.traces.reading import (
    MalformedTrace,
    NoTrace,
    TraceError,
    TraceTooLarge,
    TruncatedTrace,
    UnreadableFile,
    opened,
)
from tests.transport_sim.traces import sample

HEADER = '{"trace":"quorate","version":1,"kind":"run","seed":7,'
HEADER += '"members":[{"id":"n1","part":"voter"},{"id":"n2","part":"spare"}]}'
END = '{"at":9,"event":"end","events":1,"digest":"00"}'


@pytest.fixture
def read(tmp_path):
    """Reads a trace of the lines given, all of it."""

    def read_lines(*lines, newline_at_end=True, **limits):
        path = tmp_path / "run.ndjson"
        text = "\n".join(lines) + ("\n" if newline_at_end else "")
        path.write_bytes(text.encode("utf-8", "surrogateescape"))
        with opened(path, **limits) as trace:
            return list(trace.events())

    return read_lines


def test_trace_is_read_completely(trace):
    written = [json.loads(line) for line in sample.lines(events=2_000)]

    with opened(trace) as found:
        events = list(found.events())

    assert found.header.kind == "run"
    assert found.header.members == ("n1", "n2", "n3", "n4", "n5")
    assert [found.header.fields, *events, found.end] == written


def test_unknown_events_and_fields_are_accepted(read):
    events = ['{"at":1,"event":"eclipse","of":"the moon"}', '{"at":2,"event":"crash","node":"n1","because":"x"}']

    found = read(HEADER, *events, END)

    assert [event["event"] for event in found] == ["eclipse", "crash"]


def test_state_event_may_omit_unchanged_fields(read):
    assert len(read(HEADER, '{"at":1,"event":"state","node":"n1","vote":null}', END)) == 1


def test_trace_may_have_a_byte_order_mark_crlf_line_endings_and_blank_lines(read):
    crash = '{"at":1,"event":"crash","node":"n1"}'

    assert read(f"\ufeff{HEADER}\r", "\r", f"{crash}\r", "", f"{END}\r", " ", "") == read(HEADER, crash, END)


def test_utf_16_trace_is_rejected_with_a_remedy(tmp_path):
    (tmp_path / "run.ndjson").write_text(f"{HEADER}\n{END}\n", encoding="utf-16")

    with pytest.raises(MalformedTrace, match="save the file as UTF-8"), opened(tmp_path / "run.ndjson"):
        pass


BAD_EVENTS = {
    "at is missing": ('{"event":"crash","node":"n1"}', "'at' is null"),
    "at is a truth value": ('{"at":true,"event":"crash","node":"n1"}', "'at' is true"),
    "at is a fraction": ('{"at":1.5,"event":"crash","node":"n1"}', "'at' is 1.5"),
    "at is negative": ('{"at":-1,"event":"crash","node":"n1"}', "'at' is -1"),
    "at is beyond what JSON holds": ('{"at":9007199254740992,"event":"heal"}', "2^53 - 1"),
    "event is missing": ('{"at":1}', "'event' is null"),
    "event is a number": ('{"at":1,"event":3}', "'event' is 3"),
    "node is missing": ('{"at":1,"event":"crash"}', "field 'node' of 'crash' is null"),
    "node is a stranger": ('{"at":1,"event":"crash","node":"n9"}', '"n9", which is not a member in the header'),
    "node is a list": ('{"at":1,"event":"eclipse","node":["n1"]}', "not a member in the header"),
    "a role is unknown": ('{"at":1,"event":"state","node":"n1","role":"king"}', "pre-candidate"),
    "a term is a text": ('{"at":1,"event":"state","node":"n1","term":"3"}', "field 'term' of 'state'"),
    "a message is none": ('{"at":1,"event":"send","node":"n1","to":"n2","id":1,"message":3}', "field 'message'"),
    "a message has no type": ('{"at":1,"event":"send","node":"n1","to":"n2","id":1,"message":{"term":1}}', '"type"'),
    "links are no pairs": ('{"at":1,"event":"cut","links":[["n1"]]}', "a list of pairs"),
    "voters are missing": ('{"at":1,"event":"configuration","node":"n1","index":0}', "field 'voters'"),
    "a violation has no message": ('{"at":1,"event":"violation","promise":"S1"}', "field 'message' of 'violation'"),
    "no JSON": ("{at:1}", "not valid JSON"),
    "a list": ("[1]", "must be a JSON object"),
    "not a number": ('{"at":NaN,"event":"heal"}', "NaN is not a number in JSON"),
    "a key twice": ('{"at":1,"at":2,"event":"heal"}', "an object has the same key twice"),
    "deeper than anybody nests": ('{"at":1,"event":' + "[" * 100_000, "not valid JSON"),
    "more digits than anybody counts": ('{"at":' + "9" * 5_000 + "}", "not valid JSON"),
    "no UTF-8": ('{"at":1,"event":"\udcff"}', "byte 18 of the line is not valid UTF-8"),
}


@pytest.mark.parametrize(("line", "said"), BAD_EVENTS.values(), ids=BAD_EVENTS)
def test_malformed_line_is_reported(read, line, said):
    with pytest.raises(MalformedTrace) as raised:
        read(HEADER, line, END)

    assert raised.value.line == 2
    assert said in raised.value.problem
    assert f"{raised.value.file}:2: " in str(raised.value)


def test_decreasing_timestamp_is_rejected(read):
    with pytest.raises(MalformedTrace, match="'at' decreases from 5 to 4"):
        read(HEADER, '{"at":5,"event":"heal"}', '{"at":4,"event":"heal"}', END)


def test_line_after_the_end_event_is_rejected(read):
    with pytest.raises(MalformedTrace, match="a line after the event 'end'"):
        read(HEADER, END, '{"at":10,"event":"heal"}')


BAD_HEADERS = {
    "an empty file": ("", NoTrace, "is this the right file"),
    "another file": ('{"name":"package"}', NoTrace, "is this the right file"),
    "a newer version": (HEADER.replace('"version":1', '"version":2'), NoTrace, "this release reads version 1"),
    "true for a version": (HEADER.replace('"version":1', '"version":true'), NoTrace, "reads version 1"),
    "an unknown kind": (HEADER.replace('"run"', '"dream"'), MalformedTrace, "one of run, explore"),
    "no members": (HEADER.replace('"members"', '"people"'), MalformedTrace, "a list of 1 to 100 members"),
    "an unknown part": (HEADER.replace("spare", "hero"), MalformedTrace, "is not a member"),
    "a member twice": (HEADER.replace("n2", "n1"), MalformedTrace, "is listed twice"),
}


@pytest.mark.parametrize(("header", "kind", "said"), BAD_HEADERS.values(), ids=BAD_HEADERS)
def test_invalid_header_is_reported(read, header, kind, said):
    with pytest.raises(kind) as raised:
        read(*([header] if header else []), newline_at_end=bool(header))

    assert raised.value.line == 1
    assert said in raised.value.problem


def test_trace_without_an_end_event_is_reported_as_truncated(read):
    with pytest.raises(TruncatedTrace, match="record it again"):
        read(HEADER, '{"at":1,"event":"heal"}')


def test_incomplete_last_line_is_reported_as_truncated(read):
    with pytest.raises(TruncatedTrace, match="the last line is truncated"):
        read(HEADER, '{"at":1,"event":"he', newline_at_end=False)


def test_event_count_is_limited(read):
    two = ['{"at":1,"event":"heal"}'] * 2

    assert len(read(HEADER, *two, END, max_events=2)) == 2
    with pytest.raises(TraceTooLarge, match="more than the maximum of 1 events"):
        read(HEADER, *two, END, max_events=1)


def test_line_length_is_limited(read, monkeypatch):
    monkeypatch.setattr(reading, "MAX_LINE_BYTES", 200)

    assert len(read(HEADER, '{"at":1,"event":"heal"}', END)) == 1
    with pytest.raises(TraceTooLarge, match="longer than the maximum of 200 bytes"):
        read(HEADER, '{"at":1,"event":"heal","why":"' + "x" * 200 + '"}', END)


def test_missing_file_is_reported(tmp_path):
    with (
        pytest.raises(UnreadableFile, match="none.ndjson: cannot be read: No such file"),
        opened(tmp_path / "none.ndjson"),
    ):
        pass


def test_directory_is_rejected_as_a_trace(tmp_path):
    with pytest.raises(TraceError), opened(tmp_path):
        pass
