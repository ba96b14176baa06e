"""Describes a short run in words: the clients' requests and responses, and the faults."""

from __future__ import annotations

from collections.abc import Iterable

from .recording import Line

MAX_LINES = 60
"""Maximum number of lines of a story."""

LEFT_OUT = "it was left out to find a smaller run"
"""Part of the error that a client gets for a request that shrinking leaves out."""

_HAVE_OWN_EVENTS = (
    *("call", "read", "wait", "command", "lull", "change", "transfer", "provocation"),
    *("drop", "duplicate", "crash", "pause", "clock-jump", "power-loss"),
    *("partition", "one-way", "bridge", "ring"),
)
"""Decisions whose effects are events of their own."""


def story(lines: Iterable[Line]) -> list[str]:
    """Describe the trace of a user's test up to the violation, one line per event."""
    rows: list[str] = []
    asked: dict[str, tuple[str, str]] = {}  # client -> its pending request and the request's start time
    healed = is_cut = False
    for line in lines:
        event = line.get("event")
        if event is None:  # the header
            continue
        if event == "violation":
            break
        if event == "call":
            asked[line["client"]] = _request(line), _seconds(line)
            continue
        if event == "return":
            request, since = asked.pop(line["client"])
            answer = str(line.get("result", line.get("error")))
            text = "" if LEFT_OUT in answer else f"{request} → {answer} (asked at {since})"
        elif event == "cut" and not line["links"] and not is_cut:
            continue
        else:
            text = _in_words(line, healed)
            is_cut = bool(line["links"]) if event == "cut" else is_cut
        healed = healed or event == "heal"
        if text:
            rows.append(f"{_seconds(line):>9} s  {text}")
    rows += [f"{'':>9}    {request} (asked at {since}, not answered)" for request, since in asked.values()]
    more = len(rows) - MAX_LINES
    return rows if more <= 0 else [f"({more} earlier events)", *rows[more:]]


def _seconds(line: Line) -> str:
    return f"{line['at'] / 1_000_000:.3f}"


def _request(line: Line) -> str:
    verb = {"call": "", "read": "reads ", "wait": "waits for "}[line["what"]]
    return f"{line['client']}: {verb}{line['command']}"


def _in_words(line: Line, healed: bool) -> str:
    """Describe an event; return "" if it is only a consequence of other events."""
    event = line.get("event")
    node = line.get("node")
    if event == "state" and line.get("role") == "leader":
        return f"{node} leads"
    if event == "drop" and line["why"] == "loss" and not healed:
        return f"a message from {node} to {line['to']} is lost"
    if event == "duplicate" and not healed:
        return f"a message from {node} to {line['to']} arrives twice"
    if event == "cut":
        links = ", ".join([f"{sender} to {receiver}" for sender, receiver in line["links"]])
        return f"links down: {links}" if links else "all links are restored"
    if event == "decision" and line["kind"] not in _HAVE_OWN_EVENTS and not healed:
        return f"fault: {line['key']}"
    texts = {
        "crash": f"{node} crashes",
        "start": f"{node} restarts" if line["at"] else "",
        "pause": f"{node} pauses",
        "clock": f"the clock of {node} jumps {line.get('direction')}",
        "power-loss": f"{node} loses its unsynced writes",
        "change": f"the operator asks {node} to change the membership: {line.get('subject')}",
        "transfer": f"the operator asks {node} to transfer leadership",
        "snapshot": f"{node} has {line.get('how')} a snapshot",
        "heal": "fault injection stops",
    }
    return texts.get(str(event), "")
