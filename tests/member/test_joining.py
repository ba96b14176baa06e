"""`join=True`: members add themselves to a cluster that has only peer ports."""

import shutil

import pytest

from quorate import Member, MemberNotReady
from quorate.actors.runtime import background
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.actors.storage.small_file import DirectoryFile
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.driver.requests import ChangeMembership, Read
from quorate.raft.messages import Append
from quorate.runtime.membership.joining import Joining
from quorate.transport_zmq.refusal import SENDER
from quorate.transport_zmq.security.secret import generate
from tests.member.members import QUICK, Flags, T, configuration_of, create, leader_of, peers_of, running, runtime_of
from tests.support.daemons import free_ports
from tests.support.waiting import until

SECRET = generate()


def newcomer(folder, name, peers, **settings):
    peers = {name: f"127.0.0.1:{free_ports(1)[0]}", **peers}
    settings = {**QUICK, "join": True, "start_timeout": T, "data_dir": folder / name, **settings}
    return Member(Flags, name=name, peers=peers, **settings)


def test_fourth_member_joins_through_a_follower_and_a_restart_undoes_no_later_change(start, tmp_path):
    members = start(3, Flags, secret=SECRET, snapshot_entries=10, snapshot_tail_entries=0)
    for number in range(25):
        members[0].calls.set(str(number), True, timeout=T)
    leader = leader_of(members)
    follower = next(member for member in members if member is not leader)
    fourth = newcomer(tmp_path, "n4", {follower.name: peers_of(follower)[follower.name]}, secret=SECRET)

    with fourth:
        assert len(fourth.local.all()) == 25
        assert "n4" in configuration_of(fourth).voters
        fourth.calls.set("new", True, timeout=T)
        leader.cluster.demote_member("n4", T)
    with fourth:
        assert until(lambda: configuration_of(fourth).learners) == ("n4",)
        assert runtime_of(fourth).membership.joining._step is None
    leader.cluster.remove_member("n4", T)

    with newcomer(tmp_path, "n4", peers_of(fourth), secret=SECRET, wait_ready=False) as removed:
        until(lambda: "it was removed" in removed.why_not_ready)
        assert "start it at the same address with join=True" in removed.why_not_ready
    assert "n4" not in configuration_of(leader).members


def test_member_that_lost_its_disk_is_told_what_to_do_and_that_works(tmp_path):
    members = first, _, third = create(tmp_path, 3, Flags, join=False)
    with running(members):
        first.calls.set("dark", True, timeout=T)
        until(lambda: len(configuration_of(first).incarnations) == 3)
        third.close()
        shutil.rmtree(tmp_path / "n3")

        third.start()
        until(lambda: "refused by" in third.why_not_ready)
        remedy = "move the member's data directory aside, then start it at the same address with join=True"
        with pytest.raises(MemberNotReady, match=remedy):
            third.wait_until_ready(0)
        third.close()

        (tmp_path / "n3").rename(tmp_path / "aside")
        with newcomer(tmp_path, "n3", peers_of(first)) as replaced:
            assert replaced.local.all() == {"dark": True}
            assert sorted(configuration_of(replaced).voters) == ["n1", "n2", "n3"]
            first.close()
            replaced.calls.set("dark", False, timeout=T)  # its vote counts


@pytest.mark.parametrize("is_removed", [False, True], ids=["resumes", "removed meanwhile"])
def test_restart_between_adding_and_promotion(start, tmp_path, monkeypatch, is_removed):
    (first,) = start(1, Flags)
    second = newcomer(tmp_path, "n2", peers_of(first), wait_ready=False)
    with monkeypatch.context() as patch:
        patch.setattr(Joining, "_promote", lambda self: GeventFuture().get())
        with second:
            until(lambda: runtime_of(second).membership.joining._step == "promote" and second.staleness_s is not None)
            assert not second.ready
    assert configuration_of(first).learners == ("n2",)
    if is_removed:
        first.cluster.remove_member("n2", T)

    with second:
        if is_removed:
            until(lambda: "it was removed" in second.why_not_ready)
        else:
            second.wait_until_ready(T)
        assert sorted(configuration_of(first).members) == (["n1"] if is_removed else ["n1", "n2"])
        assert configuration_of(first).learners == ()


def test_name_of_a_running_member_is_not_taken_over(start, tmp_path):
    first, second = start(2, Flags)
    until(lambda: len(configuration_of(first).incarnations) == 2)
    before = configuration_of(first).incarnations

    with newcomer(tmp_path / "twin", "n2", {"n1": peers_of(first)["n1"]}, wait_ready=False) as twin:
        until(lambda: "no member at another address is named n2" in twin.why_not_ready)
        book = runtime_of(first).forwarding.transport.book
        until(lambda: len(book._reports["n2"].keys() - {0}) == 2)  # n1 has heard both disks
        second.calls.set("dark", True, timeout=T)

    assert configuration_of(first).incarnations == before


def test_node_outside_the_cluster_may_only_ask_to_be_added(start, tmp_path, monkeypatch):
    (first,) = start(1, Flags)
    monkeypatch.setattr(Joining, "_add", lambda self: GeventFuture().get())
    refused = runtime_of(first).forwarding.network.statistics.refused
    answers = []

    def reply(*answer):
        answers.append(answer)

    requests = [
        Read(b"", "linearizable", reply),
        ChangeMembership([Change("n2", VOTER, "127.0.0.1:1", 1)], reply),
        ChangeMembership([Change("n9", LEARNER, "127.0.0.1:1", 1)], reply),
        ChangeMembership([Change("n2", LEARNER, "127.0.0.1:1", 1), Change("n1", REMOVED)], reply),
    ]
    with newcomer(tmp_path, "n2", peers_of(first), wait_ready=False) as outsider:
        forwarding = runtime_of(outsider).forwarding

        def is_connected():
            forwarding.transport.introduce(peers_of(first))
            return forwarding.connection("n1").problem is None

        until(lambda: background.call(is_connected))
        for count, request in enumerate(requests, 1):
            background.call(lambda request=request: forwarding.connection("n1").ask(request))
            until(lambda count=count: refused.get(SENDER, 0) >= count)

    assert configuration_of(first).members == ("n1",)
    assert all(error is not None for error, _ in answers)


def test_replacement_that_stops_with_the_log_of_its_predecessor_still_joins(start, tmp_path, monkeypatch):
    first, second, third = start(3, Flags)
    until(lambda: len(configuration_of(first).incarnations) == 3)
    third.close()
    shutil.rmtree(tmp_path / "n3")
    replacement = newcomer(tmp_path, "n3", peers_of(first), wait_ready=False)
    nodes = [runtime_of(member).actor._node for member in (first, second)]

    def deliver_delayed_append():
        for node in filter(lambda node: node.leading, nodes):
            append = Append(node.id, node.term, 0, 0, 0, tuple(map(node.log.entry, range(1, node.log.last_index + 1))))
            append.incarnation, append.cluster = node.identity.incarnation, node.identity.cluster
            actor.actor_ref.tell(append)

    with monkeypatch.context() as patch:
        patch.setattr(DirectoryFile, "write", lambda *_: GeventFuture().get())
        with replacement:
            actor = runtime_of(replacement).actor
            until(lambda: background.call(deliver_delayed_append) or actor._node.log.durable_index)

    with replacement:
        replacement.wait_until_ready(T)
