"""A real run records everything that docs/trace.md describes, and the events are consistent."""

import json
import os
import pickle
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from quorate import Simulation
from quorate.raft.machines.kv_commands import get
from quorate.transport_sim.traces.reading import opened
from quorate.transport_sim.traces.recording import STATE, trace_file

pytestmark = pytest.mark.extended  # its tests share five recorded runs

ROOT = Path(__file__).resolve().parents[3]
DOCUMENT = ROOT / "docs" / "trace.md"
SEEDS = range(5)
MAX_SEEDS = 120  # until every event was seen; rare ones take some
RUN_WITHOUT_A_TRACE = f"""
import pickle, sys
from quorate import Simulation
pickle.dump([Simulation(seed, seconds=5).run() for seed in {SEEDS}], sys.stdout.buffer)
"""


def described():
    """The fields that the document describes, by event."""
    table = DOCUMENT.read_text(encoding="utf-8").split("## Events")[1].split("## Reading")[0]
    rows = re.findall(r"^\| `([\w-]+)` \|([^|]*)\|", table, re.MULTILINE)
    return {event: set(re.findall(r"`([\w-]+)`", fields)) for event, fields in rows}


@pytest.fixture(scope="module")
def emitted():
    """The lines that each of `runs` has passed to its writer, by seed."""
    return {seed: [] for seed in SEEDS}


def tee(write, lines):
    def trace(line):
        lines.append(line)
        write(line)

    return trace


@pytest.fixture(scope="module")
def runs(tmp_path_factory, emitted):
    """Runs of several seeds with all faults: simulation, result, file, header, events and end of each."""
    folder = tmp_path_factory.mktemp("recorded")
    found = []
    for seed in SEEDS:
        path = folder / f"{seed}.ndjson"
        with trace_file(path) as write:
            simulation = Simulation(seed, seconds=5, trace=tee(write, emitted[seed]))
            result = simulation.run()
        with opened(path) as trace:
            events = list(trace.events())
        found.append((simulation, result, path, trace.header, events, trace.end))
    return found


@pytest.mark.extended
def test_run_is_the_same_without_recording_and_in_another_process(runs):
    environment = {**os.environ, "PYTHONHASHSEED": "random", "PYTHONPATH": str(ROOT)}
    printed = subprocess.check_output([sys.executable, "-c", RUN_WITHOUT_A_TRACE], env=environment)

    assert pickle.loads(printed) == [result for _, result, *_ in runs]


def test_header_records_the_settings_of_the_run(runs):
    for seed, (*_, header, _, _) in zip(SEEDS, runs, strict=True):
        told = {name: header.fields[name] for name in ("kind", "seed", "nodes", "seconds", "only")}
        assert told == {"kind": "run", "seed": seed, "nodes": 5, "seconds": 5.0, "only": None}
        assert [member["id"] for member in header.fields["members"]] == [f"n{number}" for number in range(1, 8)]


def test_end_event_records_the_digest_and_event_count(runs):
    for _, result, _, _, _, end in runs:
        assert (end["digest"], end["events"]) == (result.digest, result.events)


def ask(client):
    """A client of a user, whose requests are events of their own."""
    yield client.call(get(b"key"))


@pytest.mark.extended
def test_runs_emit_exactly_the_documented_events(runs):
    wanted = set(described()) - {"violation"}
    seen = {event["event"] for *_, events, end in runs for event in [*events, end]}
    Simulation(0, seconds=1, trace=lambda line: seen.add(line.get("event", "end")), clients=[ask]).run().check()
    for seed in range(len(SEEDS), MAX_SEEDS):
        if seen == wanted:
            break
        Simulation(seed, seconds=3, trace=lambda line: seen.add(line.get("event", "end"))).run()
    assert seen == wanted


def test_every_field_is_described(runs):
    fields = described()
    for *_, events, end in runs:
        for event in [*events, end]:
            known = fields[event["event"]] | (set(STATE) if event["event"] in ("start", "state") else set())
            assert set(event) <= known | {"at", "event"}, event


def test_violation_is_recorded_just_before_the_end_event():
    lines = []
    simulation = Simulation(1, seconds=2, trace=lines.append)
    simulation.scheduler.at(500_000, lambda: 1 // 0)
    result = simulation.run()
    assert result.violation.invariant == "S9"
    assert "ZeroDivisionError" in result.violation.message
    assert result.violation.place.startswith("ZeroDivisionError at ")
    assert [line["event"] for line in lines[-2:]] == ["violation", "end"]
    assert lines[-2]["promise"] == "S9"
    assert lines[-2]["message"] == result.violation.message


def test_state_deltas_add_up_to_the_final_state(runs):
    for simulation, *_, events, _ in runs:
        states = {}
        for event in events:
            if event["event"] == "start":
                states[event["node"]] = {name: event[name] for name in STATE}
            elif event["event"] == "state":
                changes = {name: value for name, value in event.items() if name in STATE}
                assert changes, "a state without a change"
                assert all(states[event["node"]][name] != value for name, value in changes.items())
                states[event["node"]].update(changes)
        started = [host for host in simulation.hosts if host.starts]
        assert set(states) == {host.id for host in started}
        for host in started:
            log = host.node.log
            now = states[host.id]
            assert (now["term"], now["vote"], now["role"]) == (host.node.term, host.node.vote, host.node.role.name)
            assert (now["last_index"], now["base_index"]) == (log.last_index, log.base_index)
            assert (now["commit_index"], now["applied_index"]) == (log.commit_index, log.applied_index)
            assert now["durable_index"] == log.durable_index


def test_every_delivered_or_lost_message_has_a_send_event(runs):
    for *_, events, _ in runs:
        sent, left = {}, Counter()
        for event in events:
            link = (event.get("node"), event.get("to"))
            if event["event"] == "send":
                assert event["id"] not in sent
                sent[event["id"]] = link
                left[event["id"]] += 1
            elif event["event"] == "duplicate":
                assert sent[event["id"]] == link
                left[event["id"]] += 1
            elif event["event"] == "drop":
                assert sent[event["id"]] == link
                left[event["id"]] -= 1
            elif event["event"] == "deliver":
                assert sent[event["id"]] == (event["from"], event["node"])
                left[event["id"]] -= 1
        assert min(left.values()) >= 0, "a message arrives more often than it was sent"


def test_every_response_matches_one_request(runs):
    for *_, events, _ in runs:
        asked = {}
        answered = set()
        for event in events:
            if event["event"] in ("propose", "read", "change", "transfer"):
                assert event["request"] not in asked
                asked[event["request"]] = event
            elif event["event"] == "answer":
                question = asked[event["request"]]
                assert event["request"] not in answered
                answered.add(event["request"])
                assert (event["node"], event["what"]) == (question["node"], question["event"])
                assert event.get("command") == question.get("command")
        assert answered


def test_commits_are_recorded_once_and_in_order(runs):
    for _, result, *_, events, _ in runs:
        commits = [event["index"] for event in events if event["event"] == "commit"]
        assert commits == list(range(1, result.commits + 1))


def test_recorded_decisions_match_the_run_and_precede_their_faults(runs):
    for simulation, *_, events, _ in runs:
        heal = next(number for number, event in enumerate(events) if event["event"] == "heal")
        keys = [event["key"] for event in events[:heal] if event["event"] == "decision"]
        assert keys == simulation.decisions
        for before, event in zip(events, events[1:], strict=False):
            if event["event"] == "fault":
                assert (before["event"], before["kind"], before["key"]) == ("decision", event["fault"], event["key"])


@pytest.mark.extended
def test_lines_round_trip_through_json(runs, emitted):
    for seed, (_, _, path, *_) in zip(SEEDS, runs, strict=True):
        assert [json.loads(text) for text in path.read_text(encoding="utf-8").splitlines()] == emitted[seed]
