"""The frame in which a member reports its cluster."""

import pytest

from quorate.raft.membership import Configuration
from quorate.transport_zmq.refusal import MALFORMED, Refusal
from quorate.transport_zmq.wire.reports import REPORT, UNKNOWN_AGE_MS, BucketNews, Details, Report, Standing, report_in

pytestmark = pytest.mark.contract("M18", "M19")

CONFIGURATION = Configuration(("n1",), incarnations={"n1": 9}, cluster=7)
NUMBERS = bytes(17)  # flags, nonce and age
NO_DETAILS = NUMBERS + bytes(2 + 35)  # and the lengths of the reason and the details, but for the last two


@pytest.mark.parametrize(
    ("report", "head", "rest"),
    [
        (Report(None, is_question=True, nonce=5), "01 0000000000000005 0000000000000000 0000", b""),
        (Report(None, standing=Standing.STOPPING), "04 0000000000000000 0000000000000000 0000", b""),
        (Report(None, standing=Standing.WANTS_SEAT), "08 0000000000000000 0000000000000000 0000", b""),
        (Report(None, standing=Standing.KEEPS_SEATS), "10 0000000000000000 0000000000000000 0000", b""),
        (Report(None, standing=Standing.SETTLED), "20 0000000000000000 0000000000000000 0000", b""),
        (Report(None, standing=Standing.UNLISTED), "40 0000000000000000 0000000000000000 0000", b""),
        (Report(None, age_ms=UNKNOWN_AGE_MS), "00 0000000000000000 ffffffffffffffff 0000", b""),
        (
            Report(CONFIGURATION, True, 258, "é"),
            "02 0000000000000000 0000000000000102 0002 c3a9",
            CONFIGURATION.encode(),
        ),
        (
            Report(
                CONFIGURATION,
                standing=Standing.READS_DETAILS | Standing.LEAVING | Standing.MAY_LEAVE,
                details=Details("web", 3, (4,), BucketNews(5, 6, 7)),
            ),
            "80 0000000000000000 0000000000000000 0000 00 0101 0000000000000003"
            " 0000000000000005 0000000000000006 0000000000000007 01 0003 0000000000000004 776562",
            CONFIGURATION.encode(),
        ),
    ],
)
def test_format_is_stable(report, head, rest):
    body = bytes.fromhex(head) + rest

    assert (REPORT, report.encode()) == (9, body)
    assert report_in(memoryview(body)) == report


def test_unknown_flags_are_ignored():
    assert report_in(memoryview(bytes(20) + b"\x80" + bytes(36))) == Report(None, details=Details())


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(b"", id="empty"),
        pytest.param(NUMBERS + b"\0", id="short head"),
        pytest.param(NUMBERS + b"\0\5why", id="short reason"),
        pytest.param(NUMBERS + b"\0\1\xff", id="not UTF-8"),
        pytest.param(NUMBERS + b"\0\4\x1b[2J", id="control characters"),
        pytest.param(Report(CONFIGURATION).encode()[:-1], id="short configuration"),
        pytest.param(NUMBERS + b"\0\0" + 40 * b"\xff", id="no configuration"),
        pytest.param(NO_DETAILS, id="short details"),
        pytest.param(NO_DETAILS + b"\1\0\0", id="short list of replaced clusters"),
        pytest.param(NO_DETAILS + b"\0\0\4\x1b[2J", id="control characters in the service"),
    ],
)
def test_malformed_body_is_refused(body):
    with pytest.raises(Refusal) as caught:
        report_in(memoryview(body))

    assert caught.value.reason == MALFORMED
