"""Planted bugs in the HTTP gateway."""

from functools import partial

from .mutation import in_package

_bug = partial(in_package, "quorate/gateway")

GATEWAY = (
    _bug(
        "served bodies keep counting against the memory limit",
        "admission",
        "self._memory.add(token, -size)",
        "pass",
        "tests/gateway/test_limits.py::test_served_bodies_free_their_memory",
    ),
    _bug(
        "page of a sibling domain may send requests",
        "admission",
        '(b"cross-site", b"same-site")',
        '(b"cross-site",)',
        "tests/gateway/test_security.py::test_foreign_page_cannot_write",
    ),
    _bug(
        "request may acknowledge its own response",
        "numbering",
        "0, sequence - 1)",
        "0, sequence)",
        "tests/gateway/test_sessions.py::test_incomplete_or_malformed_numbers_are_rejected",
    ),
    _bug(
        "release ignores the fencing token",
        "locks",
        "client.txn() if token is None else client.txn().if_revision(key, token)",
        "client.txn()",
        "tests/gateway/test_leases_and_locks.py::test_release_with_an_old_token_keeps_the_lock",
    ),
    _bug(
        "lock's queue is in the order of lease ids",
        "../recipes/wait_queue",
        'sorted(entries, key=attrgetter("revision"))',
        "entries",
        "tests/gateway/test_leases_and_locks.py::test_holder_is_the_first_to_arrive_whatever_its_lease",
    ),
    _bug(
        "resuming from a progress event skips a change",
        "watches",
        "next_revision - 1}",
        "next_revision}",
        "tests/gateway/test_watches.py::test_stream_resumes_after_any_event_also_within_a_transaction",
    ),
)
