"""A report on the peer port, which may come from a member of any cluster."""

from quorate.raft.changes import is_plain
from quorate.raft.membership import Configuration
from quorate.transport_zmq.refusal import Refusal
from quorate.transport_zmq.wire.frame import Header, split
from quorate.transport_zmq.wire.reports import REPORT, UNKNOWN_AGE_MS, Report, report_in


def samples():
    initial = Configuration(("n1", "n2", "n3"), witnesses=("n3",), addresses={"n1": "h:1", "n2": "h:2"})
    bound = initial.replaced(incarnations={"n1": 9}, cluster=7)
    reports = [Report(None), Report(initial, is_question=True, nonce=5), Report(bound, True, UNKNOWN_AGE_MS, "why")]
    return [Header(REPORT, 7, 9, "n1", "n2", "h:1").encode() + report.encode() for report in reports]


def parse(data):
    try:
        report = report_in(split(data)[1])
    except Refusal:
        return False
    assert is_plain(report.reason)
    assert report_in(memoryview(report.encode())) == report
    return True
