import os
from collections.abc import Callable
from dataclasses import dataclass

import pytest

from tests.contract.boards import BoardCluster
from tests.contract.daemons import DaemonCluster
from tests.contract.local import ActorCluster
from tests.contract.members import MemberCluster
from tests.contract.port import FORGETFUL_S
from tests.contract.simulated import SimulatedCluster
from tests.support import time_lapse

time_lapse.install()

REALIZATIONS = {
    "simulator": SimulatedCluster,
    "actors": ActorCluster,
    "daemons": DaemonCluster,
    "curve": DaemonCluster,
    "Member": MemberCluster,
    "AsyncMember": MemberCluster,
    "boards": BoardCluster,
}
IN_PROCESS = ("simulator", "actors")
_OF_MEMBERS = (  # embedded members run the daemon's parts, but have their own calls, start and close
    "test_missing_capabilities_of_each_runtime_are_listed",
    "test_writes_continue_during_leadership_transfers",
    "test_removed_leader_is_succeeded_by_a_remaining_member",
    "test_read_on_any_member_sees_the_last_acknowledged_write",
    "test_leader_unaware_of_being_deposed_serves_no_stale_read",
    "test_only_stale_reads_succeed_without_a_quorum",
    "test_minority_acknowledges_no_write_and_rejected_writes_never_apply",
    "test_member_behind_the_compacted_log_catches_up_by_snapshot",
    "test_graceful_leader_shutdown_transfers_leadership_without_loss",
    "test_each_increment_applies_once_when_the_leader_is_killed",
    "test_history_is_linearizable_when_the_leader_is_killed",
    "test_history_is_linearizable_when_the_leader_temporarily_cannot_send",
)
SOME = {  # the tests that others run for a realization, too, unless everything is wanted
    "curve": (  # differs from daemons in the transport alone
        "test_learner_is_promoted_and_replaces_a_voter",
        "test_read_on_any_member_sees_the_last_acknowledged_write",
        "test_history_is_linearizable_when_the_leader_is_killed",
    ),
    "Member": _OF_MEMBERS,
    "AsyncMember": _OF_MEMBERS,
    "boards": (  # the flash, the link or the memory of boards matters
        "test_missing_capabilities_of_each_runtime_are_listed",
        "test_killed_leader_is_replaced_in_a_later_term_and_rejoins_as_follower",
        "test_leader_that_cannot_send_is_replaced_and_steps_down",
        "test_leadership_moves_to_the_transfer_target",
        "test_learner_is_promoted_and_replaces_a_voter",
        "test_member_that_lost_its_disk_does_not_count_for_quorum",
        "test_member_behind_the_compacted_log_catches_up_by_snapshot",
        "test_nothing_is_lost_when_all_members_are_killed_at_once",
        "test_retry_after_snapshots_and_full_restart_returns_the_original_result",
        "test_history_is_linearizable_when_the_leader_is_killed",
        "test_history_is_linearizable_when_the_leader_temporarily_cannot_send",
    ),
}
EVERYTHING = bool(os.environ.get("QUORATE_CONTRACT_EVERYTHING"))  # for a long night


OPEN = []  # the realizations that may keep a cluster


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item, nextitem):
    """Ends what is kept when the tests of another folder come: they look whether anything is left behind."""
    yield
    if nextitem is None or nextitem.path.parent != item.path.parent:
        for realization in OPEN:
            realization.close()


@dataclass
class Realization:
    """What runs the cluster under test.

    Attributes:
        name: as parameters of tests have it.
        make: starts a cluster; may be told how long sessions last, where `EXPIRES_SESSIONS` is among the capabilities.
        capabilities: of such a cluster.
        keeps: whether one cluster serves test after test, and is mended in between.
    """

    name: str
    make: Callable
    capabilities: frozenset
    keeps: bool = False
    _kept: object = None

    def lend(self):
        """A cluster of three members that are up."""
        cluster, self._kept = self._kept or self.make(), None
        return cluster

    def take_back(self, cluster):
        """Ends a cluster, or keeps it for the next test."""
        if not self.keeps:
            cluster.close()
            return
        try:
            cluster.mend()
        except BaseException:
            cluster.discard()
            raise
        self._kept = cluster

    def close(self):
        kept, self._kept = self._kept, None
        if kept is not None:
            kept.close()


def pytest_generate_tests(metafunc):
    """Runs every test against every realization that has what the test needs, but for those of `SOME`."""
    if "realization" in metafunc.fixturenames:
        test = metafunc.function.__name__
        needed = {marker.args[0] for marker in metafunc.definition.iter_markers("needs")}
        chosen = [
            pytest.param(name, marks=() if name in IN_PROCESS else pytest.mark.system)
            for name, kind in REALIZATIONS.items()
            if needed <= kind.capabilities and (EVERYTHING or test in SOME.get(name, (test,)))
        ]
        metafunc.parametrize("realization", chosen, indirect=True, scope="session")


@pytest.fixture(scope="session")
def realization(request, tmp_path_factory):
    name = request.param
    if name == "simulator":
        realization = Realization(name, SimulatedCluster, SimulatedCluster.capabilities)
    elif name == "actors":
        realization = Realization(name, ActorCluster, ActorCluster.capabilities)
    elif name == "boards":
        realization = Realization(
            name,
            lambda **settings: BoardCluster(tmp_path_factory.mktemp(name), **settings),
            BoardCluster.capabilities,
            keeps=True,
        )
    elif REALIZATIONS[name] is MemberCluster:
        realization = Realization(
            name, lambda: MemberCluster(tmp_path_factory.mktemp(name), name), MemberCluster.capabilities, keeps=True
        )
    else:
        realization = Realization(
            name,
            lambda: DaemonCluster(tmp_path_factory.mktemp(name), encrypted=name == "curve"),
            DaemonCluster.capabilities,
            keeps=True,
        )
    OPEN.append(realization)
    yield realization
    OPEN.remove(realization)
    realization.close()


@pytest.fixture
def clock(realization, monkeypatch):
    """Actors run on the clock of tests/support/time_lapse.py, so that a busy machine causes no election."""
    if realization.name == "actors":
        yield from time_lapse.lapse(monkeypatch)
    else:
        yield


@pytest.fixture
def cluster(realization, clock):
    """Three members that are up; a test leaves it as it likes, and must not lean on what an earlier one has left."""
    cluster = realization.lend()
    yield cluster
    realization.take_back(cluster)


@pytest.fixture
def forgetful_cluster(realization, clock):
    """A cluster that forgets clients soon."""
    cluster = realization.make(session_timeout_ms=int(1000 * FORGETFUL_S))
    yield cluster
    cluster.close()


@pytest.fixture
def key(request):
    """A key that no other test uses."""
    return request.node.originalname
