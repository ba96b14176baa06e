import gevent

from quorate.actors.runtime.loop import run
from quorate.actors.supervision.leadership import Leadership
from quorate.raft.events.observer import ConfigurationChanged, MessageDropped, RoleChanged
from quorate.raft.membership import Configuration


def watch(*roles, members=("n1", "n2", "n3"), configuration=None):
    leadership = Leadership()
    for member in members:
        leadership.begin(member, configuration or Configuration(members))
    for role in roles:
        leadership.observe(RoleChanged(*role))
    return leadership


def test_reported_leader_is_agreed_on_by_a_majority():
    assert watch().leader() is None
    assert watch(("n1", 1, "leader", "n1")).leader() is None
    assert watch(("n1", 1, "leader", "n1"), ("n2", 1, "follower", None)).leader() is None
    assert watch(("n1", 1, "leader", "n1"), ("n2", 1, "follower", "n1")).leader() == "n1"


def test_single_node_is_its_own_agreed_leader():
    assert watch(("n1", 1, "leader", "n1"), members=("n1",)).leader() == "n1"


def test_majority_decides_between_two_members_claiming_leadership():
    leadership = watch(
        ("n1", 1, "leader", "n1"), ("n2", 1, "follower", "n1"), ("n2", 2, "leader", "n2"), ("n3", 2, "follower", "n2")
    )

    assert leadership.leader() == "n2"


def test_down_leader_is_no_longer_reported():
    leadership = watch(("n1", 1, "leader", "n1"), ("n2", 1, "follower", "n1"), ("n3", 1, "follower", "n1"))

    leadership.forget("n1")

    assert leadership.leader() is None


def test_only_role_and_configuration_changes_wake_waiters():
    leadership = watch()
    seen = leadership.version

    leadership.observe(MessageDropped("n1", "malformed", "no message"))

    assert run(leadership.wait(seen, timeout=0)) is False


def test_change_wakes_all_waiters():
    leadership = watch()
    waiting = [gevent.spawn(run, leadership.wait(leadership.version, 30)) for _ in range(2)]
    gevent.sleep(0)

    leadership.forget("n1")

    assert [greenlet.get(timeout=10) for greenlet in waiting] == [True, True]


def test_change_before_the_wait_is_not_missed():
    leadership = watch()
    seen = leadership.version
    leadership.forget("n1")

    assert run(leadership.wait(seen, timeout=0)) is True


def test_witnesses_and_learners_are_counted_according_to_the_configuration():
    roles = [("n1", 1, "leader", "n1"), ("n2", 1, "follower", "n1")]
    with_learner = Configuration(("n1", "n3", "n4"), learners=("n2",))
    with_witness = Configuration(("n1", "n2", "n3"), witnesses=("n2",))

    assert watch(*roles, configuration=with_learner).leader() is None
    assert watch(*roles, configuration=with_witness).leader() == "n1"


def test_both_joint_voter_sets_must_agree():
    joint = Configuration(("n1", "n4", "n5"), ("n1", "n2", "n3"))
    leadership = watch(
        ("n1", 1, "leader", "n1"), ("n2", 1, "follower", "n1"), members=joint.members, configuration=joint
    )
    assert leadership.leader() is None

    leadership.observe(RoleChanged("n4", 1, "follower", "n1"))

    assert leadership.leader() == "n1"


def test_quorum_comes_from_the_leaders_current_configuration():
    leadership = watch(("n1", 1, "leader", "n1"), members=("n1",))
    seen = leadership.version

    leadership.observe(ConfigurationChanged("n1", 5, Configuration(("n1", "n2", "n3"))))

    assert leadership.leader() is None
    assert run(leadership.wait(seen, timeout=0)) is True
    leadership.observe(RoleChanged("n2", 1, "follower", "n1"))
    assert leadership.leader() == "n1"
