"""Members that restart at another address with the same disk (contract M11), scripted and with all checks enabled."""

import pytest

from tests.support.scenario import Scenario

pytestmark = pytest.mark.contract("M11")


def is_known(cluster):
    """Whether the leader's configuration says where all are."""
    configuration = cluster.configuration()
    return configuration.addresses == {id: cluster.host(id).address for id in configuration.members}


def settle(cluster):
    cluster.elect()
    cluster.run_until(lambda: cluster.leader() is not None and is_known(cluster), what="all know where all are")
    cluster.expect_success(cluster.propose())


@pytest.mark.parametrize("swap", [False, True], ids=["new places", "swapped"])
@pytest.mark.parametrize("count", [1, 2, 3, 5])
def test_leader_records_the_new_addresses_of_any_number_of_members(count, swap):
    with Scenario(nodes=5, may_move=True) as cluster:
        settle(cluster)
        changes = len(cluster.configurations(cluster.leader()))

        cluster.move(*["n2", "n3", "n4", "n5", "n1"][:count], swap=swap)
        settle(cluster)

        moved = 0 if swap and count == 1 else 1
        assert len(cluster.configurations(cluster.leader())) - changes <= max(moved * count, 0)
        cluster.restart("n1", "n2", "n3", "n4", "n5")  # by the same command lines
        settle(cluster)


def test_moved_witness_and_learner_are_found_through_their_responses():
    with Scenario(nodes=3, spares=1, witnesses=["n3"], may_move=True) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.add_learner("n4"))
        settle(cluster)
        cluster.move("n4")
        settle(cluster)
        cluster.move("n3")
        settle(cluster)


def test_member_back_at_its_old_address_is_found_despite_outdated_peer_lists():
    with Scenario(nodes=3, may_move=True) as cluster:
        settle(cluster)
        cluster.move("n1", "n2", "n3", swap=True)
        settle(cluster)
        for _ in range(2):
            cluster.move("n1", "n2", "n3", swap=True)
            settle(cluster)
        cluster.restart("n1", "n2", "n3")
        settle(cluster)


STEP_BY_STEP = {"max_append_entries": 1, "window_messages": 1}  # who catches up has each old configuration for a while


def test_joining_member_answers_a_leader_at_another_members_former_address():
    with Scenario(nodes=3, spares=1, may_move=True, **STEP_BY_STEP) as cluster:
        settle(cluster)
        cluster.move("n1", "n2", "n3", swap=True)
        settle(cluster)

        cluster.expect_success(cluster.add("n4"))


def test_member_that_was_down_during_an_address_swap_answers_the_leader():
    with Scenario(nodes=5, may_move=True, **STEP_BY_STEP) as cluster:
        settle(cluster)
        cluster.crash("n5")
        cluster.move("n1", "n2", "n3", "n4", swap=True)
        cluster.elect(without=["n5"])
        cluster.run_until(lambda: cluster.leader() is not None and is_known(cluster))

        cluster.restart("n5")
        settle(cluster)


@pytest.mark.parametrize("level", [1, None], ids=["base level", "newest level"])
@pytest.mark.parametrize("again", ["n1 n5 n2", "n2 n4 n3", "n1 n5 n3 n2"])
def test_members_back_at_their_original_addresses_are_found_despite_outdated_peer_lists(again, level):
    # Seed 25500890: two had returned, and the leader looked for one of them at the other for ever.
    ids = ("n1", "n2", "n3", "n4", "n5")
    with Scenario(nodes=5, may_move=True, programs=level and dict.fromkeys(ids, level)) as cluster:
        cluster.elect()
        cluster.run(1000)
        cluster.move(*ids, swap=True)
        cluster.move(*again.split(), swap=True)

        cluster.elect()
        cluster.expect_success(cluster.propose())
        cluster.run_until(lambda: len({cluster.node(id).log.commit_index for id in ids}) == 1, what="equal logs")


def test_members_that_move_back_before_the_first_election_are_found():
    with Scenario(nodes=5, may_move=True) as cluster:
        cluster.move("n1", "n2", "n3", "n4", "n5", swap=True)
        cluster.move("n1", "n4", "n3", "n2", swap=True)

        cluster.elect("n3")
        settle(cluster)


def test_peers_relay_a_moved_members_address_to_a_newly_added_leader():
    # Seed 25701637: neither the member nor the leader knew where the other was.
    with Scenario(nodes=3, spares=1, may_move=True) as cluster:
        settle(cluster)
        cluster.crash("n3")
        cluster.expect_success(cluster.add("n4"))
        cluster.expect_success(cluster.transfer("n4"))

        cluster.move("n3")

        cluster.run_until(lambda: is_known(cluster), what="the leader knows where n3 is")
        assert cluster.leader() == "n4"


def test_members_are_found_after_undoing_an_address_swap_at_the_base_level():
    # Seed 26100001: n1 took the reports of both for repetitions, and sent each one's messages to the other.
    ids = ("n1", "n2", "n3")
    with Scenario(nodes=3, may_move=True, programs=dict.fromkeys(ids, 1)) as cluster:
        cluster.move("n2", "n3", swap=True)
        cluster.move("n1")
        cluster.move("n2", "n3", swap=True)

        cluster.elect("n3")
        cluster.expect_success(cluster.propose())
        cluster.run_until(lambda: len({cluster.node(id).log.commit_index for id in ids}) == 1, what="equal logs")


def test_moved_member_is_found_after_a_crash_loses_its_address_entry():
    # Seed 26000490: its list had stopped counting, and its log lacked the new addresses.
    with Scenario(nodes=5, may_move=True, **STEP_BY_STEP) as cluster:
        cluster.elect("n1")
        settle(cluster)
        cluster.move("n4", "n5", swap=True)
        cluster.stall_disk("n5", 5000)
        log = cluster.node("n5").log
        cluster.run_until(lambda: log.durable_index < log.configurations.newest_index <= log.commit_index, 4000)
        cluster.crash("n5")
        cluster.expect_success(cluster.transfer("n4"))

        cluster.restart("n5")

        settle(cluster)


def test_re_added_member_ignores_its_former_address_in_the_log():
    # Seed 26401459: the leader had that address meanwhile, and was not believed.
    with Scenario(nodes=3, may_move=True, **STEP_BY_STEP) as cluster:
        settle(cluster)
        cluster.move("n1")
        settle(cluster)
        cluster.expect_success(cluster.remove("n1"))
        cluster.move("n1", "n3", swap=True)
        cluster.lose_disk("n1")
        cluster.elect("n3", without=["n1"])
        cluster.run(cluster.election_timeout_ms)  # until its address is committed
        cluster.restart("n1")

        cluster.expect_success(cluster.add("n1"))
