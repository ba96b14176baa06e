"""Deploys on a real member's files and clock. `tests/deploys/test_scripted.py` tries each kind of edit."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from quorate import QuorateError
from tests.deploys.bank import ADDITIONS, BANK, DOUBLED, HARMFUL
from tests.member.releases import Host

pytestmark = pytest.mark.contract("T4", "T5", "T6")


@pytest.fixture(params=[False, True], ids=["closed", "crashed"])
def crashes(request):
    return request.param


@pytest.fixture
def host(tmp_path, crashes, no_idle_snapshots):
    host = Host(tmp_path)
    host.run(BANK, lambda calls: [calls.deposit(100) for _ in range(3)], crashes)
    return host


def balance(calls):
    return calls.balance()


def test_addition_keeps_the_state_and_can_be_rolled_back(host, crashes):
    assert host.run(ADDITIONS["command"], lambda calls: calls.deposit(1), crashes) == 301
    assert host.run(BANK, balance) == (301, 301)

    host.run(ADDITIONS["command"], lambda calls: calls.withdraw(2), crashes)
    assert host.run(ADDITIONS["command"], balance) == (299, 301)
    assert host.run(BANK, balance) == (299, 301)


def test_harmful_edit_is_refused_unless_it_is_accepted(host):
    renamed = HARMFUL["the field total"]
    with pytest.raises(QuorateError, match="the field total"):
        host.run(renamed)
    assert host.run(BANK, balance) == (300, 300)

    assert host.run(renamed, lambda calls: calls.deposit(1), accept_changes="schema") in (1, 301)
    assert host.run(renamed, balance)[1] == 301


def test_edited_body_never_rewrites_history_in_silence(host, crashes):
    if crashes:
        with pytest.raises(QuorateError, match="the result of deposit"):
            host.run(DOUBLED)
    assert host.run(DOUBLED, balance, accept_changes="results") == ((600, 300) if crashes else (300, 300))


def test_clock_counts_downtime_and_random_values_do_not_repeat(host, crashes):
    first = host.run(BANK, lambda calls: calls.stamp(), crashes)
    time.sleep(0.5)
    second = host.run(BANK.replace("def balance", "def other"), lambda calls: calls.stamp())
    assert timedelta(seconds=0.4) < second[0] - first[0]
    assert abs(second[0] - datetime.now(UTC)) < timedelta(seconds=60)
    assert first[1] != second[1]
    assert first[2] != second[2]
