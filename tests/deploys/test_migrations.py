"""A `migrate` that fails changes nothing, whenever the data that breaks it arrives."""

from itertools import count
from types import SimpleNamespace

import pytest

from quorate import QuorateError
from quorate.raft.machines.session_commands import plain
from quorate.typed.safety.migration import RETRY_PAUSE, Migration
from tests.deploys.bank import BANK as PLAIN_BANK
from tests.deploys.bank import compiled
from tests.deploys.scripted_bank import new_bank, slow_down

pytestmark = pytest.mark.contract("T4", "M15")

ALL = ("n1", "n2", "n3")
BANK = PLAIN_BANK + "\n    @command\n    def forget(self) -> None:\n        self.payments.clear()\n"
MIGRATE = """
    version = 2
    shares: list[int]

    def migrate(self, before):
        self.total += 1000
        self.shares = [100 // each.size for each in self.payments]
"""
FRAGILE = BANK + MIGRATE
CORRECTED = FRAGILE.replace("// each.size", "// (each.size or 1)")
LINE = f"migrate <string>:{len(FRAGILE.splitlines())})"


def roll(bank, source, *ids):
    for id in ids:
        bank.stop(only=id)
        bank.start(source, id)


def deposit_nothing(bank, leader, now):
    request = compiled(BANK)._typed.calls["deposit"].encode((0,), {})
    leader.propose(plain(bank._ledger.new_command(request)), now)


def expect(bank, version, total):
    """Wait until every member serves this version and total."""

    def others():
        machines = [bank.service.cluster.host(id).machine.inner for id in bank.service.sites]
        return {(each.version_in_force, each.total) for each in machines} - {(version, total)}

    bank.service.expect("M15", others)
    assert not [each for each in bank.service.workers if each.process.why_not_ready()]


@pytest.fixture
def errors(monkeypatch):
    """What the trials log. The simulator mutes the real logger."""
    lines = []
    logger = SimpleNamespace(error=lambda text, *values: lines.append(text.format(*values)))
    monkeypatch.setattr("quorate.typed.safety.migration.logger", logger)
    return lines


@pytest.mark.parametrize("crashes", [False, True], ids=["closed", "crashed"])
@pytest.mark.parametrize(
    ("source", "problem"),
    [(FRAGILE, LINE), (FRAGILE.replace("100 // each.size", "'half'"), "cannot be saved: Bank: shares")],
    ids=["raises", "unsaveable"],
)
def test_member_refuses_a_migrate_that_fails_on_its_state(source, problem, crashes):
    with new_bank(1) as bank:
        bank.start(BANK)
        bank.call("deposit", 0)
        bank.stop(crashes)

        with pytest.raises(QuorateError) as refusal:
            bank.start(source)

        assert problem in str(refusal.value)
        bank.start(BANK)
        assert bank.call("deposit", 1) == 1
        roll(bank, CORRECTED, "n1")
        expect(bank, 2, 1001)


def test_lone_leader_saves_all_of_its_trial_however_long_that_takes(monkeypatch, errors):
    allows = Migration.allows
    with new_bank(1) as bank:

        def slowly_after_a_deposit(migration, clock, commands, now):
            deposit_nothing(bank, migration._node, now)
            return allows(migration, SimpleNamespace(now_ms=count(now, 60_000).__next__), commands, now)

        bank.start(BANK)
        monkeypatch.setattr(Migration, "allows", slowly_after_a_deposit)
        roll(bank, FRAGILE.replace("100 // each.size", "'half'"), "n1")
        bank.service.expect("T4", lambda: not errors)

        assert "cannot be saved: Bank: shares" in errors[0]


@pytest.fixture
def almost_deployed():
    """Three members. The last one is down, and the others have passed their trials."""
    with new_bank(3) as bank:
        bank.start(BANK, *ALL)
        bank.call("deposit", 5)
        roll(bank, FRAGILE, "n1", "n2")
        bank.stop(only="n3")
        yield bank


@pytest.fixture
def failed(almost_deployed, monkeypatch, errors):
    """A cluster whose leader appended the harmful command at the last moment, and had not applied it."""
    bank, allows = almost_deployed, Migration.allows

    def after_a_deposit(migration, clock, commands, now):
        deposit_nothing(bank, migration._node, now)
        monkeypatch.setattr(Migration, "allows", allows)
        return allows(migration, clock, commands, now)

    monkeypatch.setattr(Migration, "allows", after_a_deposit)
    bank.start(FRAGILE, "n3")
    bank.service.expect("T4", lambda: not errors)
    return bank


def test_late_failure_is_reported_once_and_the_cluster_keeps_serving(failed, errors):
    failed.service.run(10)

    assert failed.call("deposit", 1) == 6
    expect(failed, 1, 6)
    (error,) = errors
    assert "ZeroDivisionError" in error
    assert LINE in error


def test_status_shows_a_late_failure_until_the_version_rises(failed):
    def waits():
        hosts = map(failed.service.cluster.host, ALL)
        return {host.replay.release_status()["waits_for"] for host in hosts} - {None}

    failed.service.run(1)
    (shown,) = waits()
    assert shown.startswith("migrate to succeed")

    failed.call("forget")
    expect(failed, 2, 1005)
    assert not waits()


def test_version_rises_after_a_pause_once_the_data_is_corrected(failed):
    failed.call("forget")
    failed.service.run(RETRY_PAUSE / 2 * failed.service.cluster.host("n1").node.config.election_timeout_ms / 1000)
    expect(failed, 1, 5)

    expect(failed, 2, 1005)


def test_trial_that_outlasts_the_leadership_is_not_repeated_for_ever(almost_deployed, monkeypatch):
    allows = Migration.allows

    def slowly(migration, clock, commands, now):
        readings = count(now, 60_000)
        is_allowed = allows(migration, SimpleNamespace(now_ms=readings.__next__), commands, now)
        return is_allowed and next(readings) == now  # the entries that follow a trial are lost

    monkeypatch.setattr(Migration, "allows", slowly)
    almost_deployed.start(FRAGILE, "n3")

    expect(almost_deployed, 2, 1005)


def test_copy_that_takes_many_steps_gets_the_commands_since_it_began(almost_deployed, monkeypatch, errors):
    bank, allows = almost_deployed, Migration.allows
    answers = []

    def in_steps(migration, clock, commands, now):
        answers.append(allows(migration, clock, commands, now))
        if len(answers) == 1:
            deposit_nothing(bank, migration._node, now)
        return answers[-1]

    monkeypatch.setattr(Migration, "allows", in_steps)
    slow_down(monkeypatch, 10)
    bank.start(FRAGILE, "n3")
    bank.service.expect("T4", lambda: not errors)

    assert answers[0] is None
    expect(bank, 1, 5)


def test_code_in_force_restarts_after_a_late_failure(failed):
    failed.stop(crashes=True)
    failed.start(FRAGILE, *ALL)

    assert failed.call("deposit", 1) == 6


def test_last_member_with_the_faulty_migrate_takes_the_state_of_the_corrected_one(failed):
    roll(failed, CORRECTED, "n1", "n2")

    failed.service.expect("T5", lambda: failed.service.cluster.host("n3").machine.inner.shares != [20, 100])
    expect(failed, 2, 1005)


@pytest.mark.parametrize("is_killed", [False, True], ids=["rolling", "killed"])
@pytest.mark.parametrize(("source", "version", "total"), [(BANK, 1, 6), (CORRECTED, 2, 1006)], ids=["back", "forward"])
def test_another_release_deploys_after_a_late_failure(failed, source, version, total, is_killed):
    failed.call("deposit", 1)

    if is_killed:
        failed.stop(crashes=True)
        failed.start(source, *ALL)
    else:
        roll(failed, source, *ALL)

    expect(failed, version, total)
