"""Rejections are logged with a remedy, and repeats are logged less and less often."""

import pytest

from quorate.transport_zmq import statistics
from quorate.transport_zmq.refusal import HANDSHAKE, REASONS, REMEDIES, UNKNOWN_KEY
from quorate.transport_zmq.statistics import AGAIN_S, EVERY_S, MAX_SENDERS, RefusalLog


@pytest.fixture
def at(monkeypatch):
    """Sets the clock."""
    return lambda now_s: monkeypatch.setattr(statistics.time, "monotonic", lambda: now_s)


def test_persistent_sender_is_rate_limited_without_hiding_others(at, logged):
    log = RefusalLog()
    for second in range(100, 100 + 8000, 2):
        at(float(second))
        log.refuse(UNKNOWN_KEY, "", f"10.0.0.1:{second}")
        if second == 5000:
            log.refuse(UNKNOWN_KEY, "", "10.0.0.2:7")

    lines = [line.partition(": ") for line in logged]
    senders = [said.removeprefix("WARNING refused data from ") for said, _, _ in lines]
    assert senders == ["10.0.0.1:100", "10.0.0.1:160", "10.0.0.1:760", "10.0.0.1:4360", "10.0.0.2:7", "10.0.0.1:7960"]
    assert lines[0][2].startswith("unknown key; if it is yours, add its key")
    assert lines[1][2].startswith("unknown key, 30 times since the last line; if")


def test_refusal_is_logged_again_after_a_quiet_period(at, logged):
    log = RefusalLog()
    for second in (100.0, 101.0, 101.0 + AGAIN_S[0]):
        at(second)
        log.refuse(HANDSHAKE, "", "a new connection")
    assert len(logged) == 2


def test_flood_from_many_senders_logs_one_line_per_ten_seconds(at, logged):
    log = RefusalLog()
    for number in range(2 * MAX_SENDERS):
        at(100.0 + number * 1.5 * EVERY_S / (2 * MAX_SENDERS))
        log.refuse(UNKNOWN_KEY, "", f"sender {number}")
    assert len(logged) == 2
    assert len(log._records) == MAX_SENDERS


def test_every_remedy_belongs_to_a_known_reason():
    assert set(REMEDIES) <= set(REASONS)
