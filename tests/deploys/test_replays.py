"""A replay that contradicts its notes is refused, also if the release has the same name."""

from io import StringIO

import pytest

from quorate.actors.errors import ReplayDiffers
from quorate.raft.features import FEATURE_LEVEL, TRANSACTION_LEVEL
from tests.deploys.releases import Releases
from tests.support.logs import captured_log
from tests.support.scenario import Scenario

pytestmark = [pytest.mark.contract("T5"), pytest.mark.usefixtures("no_idle_snapshots")]

# These stand for the environment: no release's name covers them, and the simulator does not object to them.
BANNED, IS_REVERSED = StringIO(), StringIO()

SHOP = """
import time
from quorate import Machine, Refused, command

def is_valid(name):
    return name != BANNED.getvalue()

class Shop(Machine):
    users: list[str]
    tickets: list[int]

    @command
    def register(self, name: str) -> int:
        if not is_valid(name):
            raise Refused("invalid name")
        self.users.append(name)
        return len(self.users)

    @command
    def try_register(self, name: str) -> bool:
        if is_valid(name):
            self.users.append(name)
        return is_valid(name)

    @command
    def register_quietly(self, name: str) -> None:
        if is_valid(name):
            self.users.append(name)

    @command
    def register_timed(self, name: str) -> int:
        now = time.perf_counter_ns()
        self.register(name)
        return now

    @command
    def try_register_timed(self, name: str) -> tuple[bool, int]:
        return self.try_register(name), time.perf_counter_ns()

    @command
    def clock(self) -> int:
        return time.perf_counter_ns()

    @command
    def any_order(self) -> list[str]:
        return sorted(self.users, reverse=bool(IS_REVERSED.getvalue()))

    @command
    def ticket(self) -> int:
        self.tickets.append(time.perf_counter_ns())
        return self.tickets[-1]
"""


def set_to(variable, value):
    variable.seek(0)
    variable.truncate()
    variable.write(value)


def compiled(source):
    names = {"__name__": "shop", "BANNED": BANNED, "IS_REVERSED": IS_REVERSED}
    exec(source, names)
    return names["Shop"]


class Service:
    """A cluster of one member, which has no peers to correct it."""

    def __init__(self, cluster, releases):
        self.cluster = cluster
        self.host = cluster.host("n1")
        self._releases = releases
        self._refusal = None
        cluster._cluster.world.broke = self._stopped
        cluster.run_until(self._is_ready)
        cluster.run(10_000)  # the comparisons that follow a start are over

    @property
    def users(self):
        return self.host.machine.inner.users

    def call(self, name, *args):
        request = self.host.machine.inner._typed.calls[name].encode(args, {})
        self.cluster.expect_success(self.cluster.propose(payload=request))

    def take_snapshot(self):
        self.cluster.run_until(lambda: not self.host.take_last_snapshot())
        self.host.cancel_stop()

    def restart(self, source=SHOP, accepted=()):
        """Kill the member and start it; return why it refuses, or "" once it is ready."""
        if self.cluster.runs("n1"):
            self.cluster.run(100)  # it writes its notes
            self.cluster.kill("n1")
        self._releases.classes["n1"] = compiled(source)
        self.host.accepted = accepted
        self._refusal = None
        self.cluster.restart("n1")
        self.cluster.run_until(lambda: self._refusal is not None or self._is_ready())
        return str(self._refusal or "")

    def _is_ready(self):
        return self.cluster.leader() is not None and not self.host.replay.why_not_ready()

    def _stopped(self, id, error):
        if not isinstance(error, ReplayDiffers):
            raise error
        self.cluster._cluster.checker.stopped(self.host)
        self.host.disk.crash(loses_power=False)
        self._refusal = error


@pytest.fixture(autouse=True)
def _empty_environment():
    set_to(BANNED, "")
    set_to(IS_REVERSED, "")


@pytest.fixture
def level():
    return FEATURE_LEVEL


@pytest.fixture(params=["from the start", "from a snapshot"])
def service(request, level):
    """A service with one user, whose replays begin at the start of the log or at a snapshot."""
    releases = Releases(compiled(SHOP))
    with Scenario(1, machine=releases, compare_ms=60_000, snapshot_entries=10_000, feature_level=level) as cluster:
        service = Service(cluster, releases)
        service.call("register", "ann")
        if request.param == "from a snapshot":
            service.take_snapshot()
            assert not service.restart()
            cluster.run(10_000)
        yield service
        cluster.abandon()


@pytest.mark.parametrize("command", ["register", "try_register", "register_timed", "register_quietly"])
@pytest.mark.parametrize("has_clock", [False, True])
def test_changed_environment_is_refused_at_every_start_with_nothing_changed(service, command, has_clock):
    if has_clock:
        service.call("clock")
    service.call(command, "bob")
    service.cluster.run(100)
    before = service.host.notes.read(), service.host.snapshot_index

    set_to(BANNED, "bob")
    for _ in range(3):
        assert f" of {command}, so something that Shop uses has changed" in service.restart()
        assert (service.host.notes.read(), service.host.snapshot_index) == before

    set_to(BANNED, "")
    assert not service.restart()
    assert service.users == ["ann", "bob"]

    service.take_snapshot()  # the remedy: a clean stop
    set_to(BANNED, "bob")
    assert not service.restart()
    assert service.users == ["ann", "bob"]


def test_call_that_was_refused_does_not_take_effect_in_a_replay(service):
    set_to(BANNED, "bob")
    service.call("register_timed", "bob")
    set_to(BANNED, "")

    assert "the result of register_timed" in service.restart()


def test_loss_needs_to_be_accepted_only_once(service):
    service.call("register", "bob")
    set_to(BANNED, "bob")
    assert "set accept-changes to results" in service.restart()

    assert not service.restart(accepted=("results",))
    assert not service.restart()
    assert service.users == ["ann"]


@pytest.mark.parametrize("level", [TRANSACTION_LEVEL - 1])
def test_digest_refuses_a_loss_that_no_result_shows(service):
    service.call("register_quietly", "bob")
    service.cluster.run(70_000)
    set_to(BANNED, "bob")

    assert "the field users" in service.restart()


def test_refused_replay_notes_no_results_of_its_own(service):
    notes = service.host.notes
    service.cluster.run(100)
    before = notes.read()
    service.call("register", "bob")
    service.cluster.run(100)
    lost = notes.read().removeprefix(before)
    for _ in range(30):
        service.call("clock")
    service.call("register", "cat")
    service.cluster.run(100)
    service.cluster.kill("n1")
    notes.replace(notes.read().replace(lost, b""))  # as if the disk was full for a moment

    set_to(BANNED, "bob")
    service.host.is_overloaded = True  # one command a batch, so the replay lasts long enough to write notes
    assert "the result of register" in service.restart()

    set_to(BANNED, "")
    assert not service.restart()
    assert service.users == ["ann", "bob", "cat"]


@pytest.mark.parametrize("command", ["clock", "any_order"])
def test_unchanged_release_starts_with_a_warning_if_only_a_result_differs(service, command):
    for number in range(40):
        service.call(command)
        service.call("register", f"user {number}")
    service.cluster.run(70_000)
    set_to(IS_REVERSED, "1")

    with captured_log() as lines:
        assert not service.restart()

    assert sum(line.startswith(f"WARNING the replay changes the result of {command} in Shop") for line in lines) == 1
    assert len(service.users) == 41
    assert not service.restart()


def test_returning_the_time_does_not_excuse_an_edit(service):
    service.call("try_register_timed", "bob")

    assert "the code of Shop has changed" in service.restart(SHOP.replace("BANNED.getvalue()", '"bob"'))
    assert not service.restart()
    assert service.users == ["ann", "bob"]


@pytest.mark.parametrize("level", [TRANSACTION_LEVEL - 1])
def test_result_that_differs_is_refused_where_no_effect_was_recorded(service):
    service.call("clock")

    assert "changes the result of clock" in service.restart()


def test_other_code_must_repeat_the_results_too(service):
    service.call("register", "bob")

    assert "changes the result of register" in service.restart(SHOP.replace("return len(", "return -len("))


def test_refusal_names_the_release_that_it_wants_and_a_corrected_one_starts_too(service):
    code = service.host.replay.release_status()["code"]
    service.call("register_quietly", "bob")

    refusal = service.restart(SHOP.replace("users.append(name)", 'users.append(name.replace("o", "0"))'))

    assert f"changes the effect of register_quietly; start the release that wrote it, code {code}," in refusal
    assert "fix forward" in refusal
    assert not service.restart(SHOP.replace("perf_counter_ns", "monotonic_ns"))
    assert service.users == ["ann", "bob"]


def test_command_that_stores_the_time_that_it_returns_is_refused(service):
    service.call("ticket")
    service.call("register", "bob")

    for _ in range(2):
        assert "the result of ticket" in service.restart()
    assert not service.restart(accepted=("results",))
