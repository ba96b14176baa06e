"""A stale read returns a past value no older than its reported age; a lease read must be linearizable."""

import pytest

from quorate.transport_sim.histories import check
from tests.transport_sim.histories.notation import history

WRITES = """
    0 put 1 0-1
    0 put 2 10-11
    0 put 3 20-21
    """


@pytest.mark.parametrize(
    ("read", "is_right"),
    [
        ("1 get = 3 30-31 stale 0", True),
        ("1 get = 2 30-31 stale 10", True),  # which was so until 21
        ("1 get = 2 30-31 stale 8.9", False),
        ("1 get = 1 30-31 stale 18", False),
        ("1 get = 1 30-31 stale 19", True),
        ("1 get = 1 30-31 stale", True),  # nobody knows how old
        ("1 get = null 30-31 stale", True),
        ("1 get = null 30-31 stale 28", False),
        ("1 get = 4 30-31 stale", False),  # which never was
        ("1 get = 3 5-6 stale", False),  # which was not yet
        ("1 get = 3 30-31 lease", True),
        ("1 get = 2 30-31 lease", False),
    ],
)
def test_read_result_is_no_older_than_its_consistency_allows(read, is_right):
    assert check(history(WRITES + read), "register").linearizable is is_right


def test_staleness_allowance_covers_a_heartbeat_in_flight():
    operations = history(WRITES + "1 get = 2 30-31 stale 8.9")

    assert check(operations, "register", allowance_s=0.05).linearizable is False
    assert check(operations, "register", allowance_s=0.2).linearizable is True


def test_stale_reads_of_one_process_need_not_be_monotonic():
    reads = """1 get = 2 30-31 stale 15
        1 get = 1 32-33 stale 30"""

    assert check(history(WRITES + reads), "register").linearizable is True


def test_stale_reads_see_the_same_write_order_as_other_reads():
    concurrent = """
        0 put 1 0-9
        1 put 2 0-9
        2 get = 1 10-11
        """
    then_two = concurrent + "3 get = 2 12-13 stale"
    after_both = "4 put 5 14-15\n" + "5 get = 1 20-21 stale 4.5"  # which was over at 15

    assert check(history(then_two), "register").linearizable is True
    assert check(history(concurrent + after_both), "register").linearizable is False


def test_stale_read_does_not_see_a_later_write_by_the_same_process():
    assert check(history("0 get = 1 0-1 stale\n0 put 1 1-2"), "register").linearizable is False


def test_stale_read_may_miss_the_last_write_of_its_own_process():
    assert check(history("0 put 1 0-1\n0 get = null 1-3 stale 9\n0 get = 1 4-5"), "register").linearizable is True
