"""Traces and failures show commands as the user's machine describes them."""

import pytest

from quorate import Simulation


class Queue:
    def __init__(self):
        self.jobs = 0

    def apply(self, command):
        self.jobs += 1
        return self.jobs


class Described(Queue):
    def describe(self, command):
        return f"submit(id={command.decode()!r})"


class Misdescribed(Queue):
    def describe(self, command):
        return command.decode("utf-8")  # raises


class Broken(Described):
    def apply(self, command):
        raise ValueError("no")


def submit(client):
    while True:
        yield client.call(b"job 1" if client.rng.happens(0.9) else b"\xff" * 1000)


def plain(client):
    yield client.call(b"job 1")


def recorded(machine, client):
    lines = []
    result = Simulation(2, 3, "latency", seconds=2, trace=lines.append, machine=machine, clients=[client]).run()
    return result, lines


def test_traces_show_client_commands_and_results():
    result, lines = recorded(Described, plain)
    result.check()
    asked = [(line["client"], line["what"], line["command"]) for line in lines if line.get("event") == "call"]
    assert asked == [("plain1", "call", "submit(id='job 1')")]
    assert [line["result"] for line in lines if line.get("event") == "return"] == ["1"]
    proposed = [line for line in lines if line.get("event") == "propose" and "client" in line]
    assert {(line["client"], line["command"], line["subject"]) for line in proposed} == {
        ("plain1", "submit(id='job 1')", "submit(id='job 1')")
    }


@pytest.mark.long
def test_undescribable_commands_are_shown_as_truncated_bytes():
    for machine in (Queue, Misdescribed):
        result, lines = recorded(machine, submit)
        result.check()
        shown = {line["command"] for line in lines if line.get("event") == "call"}
        assert any(text.startswith("b'\\xff") and len(text) == 200 and text.endswith("…") for text in shown)
        if machine is Queue:
            assert "b'job 1'" in shown


def test_failure_report_shows_the_command():
    message = recorded(Broken, plain)[0].violation.message
    assert "Broken of " in message
    assert "raises ValueError: no when it applies submit(id='job 1'), on every member" in message
