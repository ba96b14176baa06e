"""Drills with a member that is unfit to vote or to lead for a while (contract E12, L1-L5, M4, M5, M10, M17, R5)."""

from copy import copy
from dataclasses import replace

from quorate.raft.changes import LEARNER, REMOVED, VOTER
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE, Read
from quorate.raft.errors import MemberTooOld, NotCaughtUp, ReadFailed, SilentVoters, TransferFailed, TransferRefused
from quorate.raft.events.observer import Removed, TransferBegun
from quorate.raft.messages import Append, Heartbeat, HeartbeatEcho, Message, PreVoteRequest, TimeoutNow

from .drill import HEARTBEAT_MS, PROMPT_MS, START_MS, TIMEOUT_MS, Call, Drill
from .server import Server

NOTICED_MS = TIMEOUT_MS + HEARTBEAT_MS + PROMPT_MS  # a leader looks at its timeouts once a heartbeat


def stalled_voter(drill: Drill) -> None:
    """A voter that answers heartbeats but stores nothing does not count towards a new majority until it recovers."""
    _bind_during_roll_call(drill)
    _pause_roll_call(drill)
    drill.start()
    victim, other = drill.rng.shuffle(drill.followers)
    _stall(drill, victim, NOTICED_MS)
    change = drill.change(other, drill.rng.pick((LEARNER, REMOVED)))
    drill.refused([change], SilentVoters, "M17", "a change that needs a stalled disk", NOTICED_MS)
    drill.require(vars(change.error)["member"] == victim.host.id, "M17", f"{change.error!r} blames a healthy voter")
    drill.start()
    drill.succeeded([drill.change(other, REMOVED)], "M17", "a change after the disk has recovered")


def _bind_during_roll_call(drill: Drill) -> None:
    """A voter first starts while a change waits for it. That change must not undo the binding of its disk."""
    late, *early = drill.rng.shuffle(drill.servers)
    for server in early:
        server.host.start()
    drill.expect(lambda: drill.cluster.leader() is not None, "M12", "a bootstrap without one voter", START_MS)
    drill.run(NOTICED_MS)
    (follower,) = (server for server in drill.followers if server is not late)
    demotion = drill.change(follower, LEARNER)
    drill.run(PROMPT_MS)
    late.host.start()
    drill.succeeded([demotion], "M17", "a change that needs a late voter", NOTICED_MS)
    bound = drill.leader.host.node.log.configurations.at(demotion.result).incarnations
    drill.require(late.host.id in bound, "M6", "a change forgets the disk of a voter")
    drill.start()
    drill.succeeded([drill.change(follower, VOTER)], "M4", "a promotion", NOTICED_MS)


def _pause_roll_call(drill: Drill) -> None:
    """A leader that reads a voter's response only after the deadline of a change asks again."""
    needed, follower = drill.rng.shuffle(drill.followers)
    leader = drill.leader.host
    network = drill.cluster.network
    hold = network.hold([(needed.host.id, leader.id)], (HeartbeatEcho,))
    demotion = drill.change(follower, LEARNER)
    drill.run(TIMEOUT_MS - PROMPT_MS)
    leader.pause(1000 * 2 * PROMPT_MS)
    network.release(hold)
    drill.succeeded([demotion], "M17", "a change across a pause of the leader", NOTICED_MS)
    drill.succeeded([drill.change(follower, VOTER)], "M4", "a promotion", NOTICED_MS)


def outdated_newcomer(drill: Drill) -> None:
    """A new member with an old release stays a learner, and can be promoted once it is upgraded."""
    drill.start()
    (newcomer,) = drill.followers
    host = newcomer.host
    drill.succeeded([drill.change(newcomer, REMOVED)], "M1", "a removal")
    host.crash()
    host.lose_disk()
    drill.run(PROMPT_MS)
    level = drill.config.feature_level
    supported = drill.rng.between(1, level - 1)
    newcomer.config = drill.config.replaced(feature_level=supported)
    host.start()
    addition = drill.change(newcomer, VOTER)
    drill.refused([addition], MemberTooOld, "M10", "a voter with an old release")
    facts = {"member": host.id, "level": level, "supported": supported}
    drill.require(vars(addition.error) == facts, "O2", f"{addition.error!r} does not report {facts}")
    drill.expect(lambda: host.actor is None, "M10", "stopping an old release")
    drill.run(PROMPT_MS)
    promotion = drill.change(newcomer, VOTER)  # the leader must not go by the last report
    newcomer.config = drill.config
    host.start()
    drill.succeeded([promotion], "M10", "a promotion after an upgrade", 2 * NOTICED_MS)


def late_transfer(drill: Drill) -> None:
    """The messages of a failed transfer arrive late, when its target is no longer fit to lead."""
    drill.start()
    target, other = drill.rng.shuffle(drill.followers)
    order = _fail_transfer(drill, target)
    drill.run(TIMEOUT_MS)
    expired = target.sent_of(PreVoteRequest)[-1]
    _expect_ignored(drill, other, expired, "after its pre-vote has expired")
    premature = copy(order)
    premature.last_index += 1
    _expect_ignored(drill, target, premature, "without the leader's last entry")

    _mute(drill, target)
    target.host.receive(order)
    drill.run(PROMPT_MS)
    drill.cluster.network.heal()
    request = target.sent_of(PreVoteRequest)[-1]
    drill.require(request != expired, "L3", "a second attempt to take over continues a pre-vote that has expired")
    drill.succeeded([drill.change(target, LEARNER)], "M1", "a demotion")
    drill.run(PROMPT_MS)
    _expect_ignored(drill, other, request, "as a learner")
    _expect_ignored(drill, target, order, "as a learner")

    drill.succeeded([drill.change(target, VOTER)], "M4", "a promotion", NOTICED_MS)
    _stall(drill, target, 2 * PROMPT_MS)
    _expect_ignored(drill, target, order, "with a stalled disk")


def endless_restore(drill: Drill) -> None:
    """A member has the whole log, but its restore hangs. It can neither take over nor be promoted."""
    drill.start()
    target = drill.rng.pick(drill.followers)
    order = _fail_transfer(drill, target)
    target.host.crash()
    target.host.restoring_us = 1000 * 1000 * START_MS
    target.host.start()
    drill.run(HEARTBEAT_MS + PROMPT_MS)
    _expect_ignored(drill, target, order, "during a restore")
    drill.refused([_transfer(drill, target)], TransferRefused, "N7", "a transfer to a member without a state")
    drill.succeeded([drill.change(target, LEARNER)], "M1", "a demotion")
    drill.refused([drill.change(target, VOTER)], NotCaughtUp, "M4", "a voter without a state", START_MS)


def departing_leader(drill: Drill) -> None:
    """A leader completes its own removal if nobody takes over, and then refuses reads."""
    drill.start()
    leader = drill.leader
    drill.cluster.network.filter = lambda sender, receiver, message: type(message) is not TimeoutNow
    drill.succeeded([drill.change(leader, REMOVED)], "M5", "a leader's removal without a transfer", NOTICED_MS)
    drill.expect(lambda: bool(leader.events_of(Removed)), "M13", "learning of a removal", START_MS)
    drill.refused([drill.ask(leader, Read, None, LINEARIZABLE)], ReadFailed, "M13", "a read at a removed member")


def lagging_leader(drill: Drill) -> None:
    """A lease read waits for the leader's own disk. If the lease ends meanwhile, the read needs a quorum after all."""
    drill.start()
    leader = drill.leader

    def delayed_read(delay_ms: int) -> Call:
        drill.succeeded([drill.ask(leader, Read, None, LINEARIZABLE)], "L1", "a read")  # which renews the lease
        leader.host.disk.freeze(1000 * (PROMPT_MS + delay_ms))
        drill.propose()
        drill.run(PROMPT_MS)
        return drill.ask(leader, Read, None, LEASE)

    drill.succeeded([delayed_read(PROMPT_MS)], "O3", "a lease read behind a write", 2 * PROMPT_MS)
    read = delayed_read(drill.config.lease_promise_ms)
    drill.isolate(leader)
    drill.run(drill.config.lease_promise_ms + PROMPT_MS)
    drill.require(not read.is_answered, "L2", "a read is served after its lease has ended")
    drill.cluster.network.heal()
    drill.succeeded([read], "L1", "a read that has outlasted its lease", HEARTBEAT_MS + PROMPT_MS)

    follower = drill.rng.pick(drill.followers)
    drill.isolate(follower)
    read = drill.ask(follower, Read, None, LINEARIZABLE)
    drill.refused([read], ReadFailed, "L1", "a read at an isolated member", START_MS)
    drill.require("no leader" in str(read.error), "L1", f"an isolated member does not name the cause: {read.error}")


def quiescent_leader(drill: Drill) -> None:
    """An idle leader falls silent. A transfer wakes it, so that it repeats an order that was lost."""
    drill.start()
    leader = drill.leader
    drill.refused([_transfer(drill, leader)], TransferRefused, "L3", "a transfer to the leader itself")
    drill.run(2 * TIMEOUT_MS)
    pause_ms = drill.config.quiescent_timeouts * TIMEOUT_MS
    leader.sent.clear()
    drill.expect(lambda: bool(leader.sent_of(Heartbeat)), "L4", "a quiescent leader's heartbeat", pause_ms + PROMPT_MS)
    drill.run(PROMPT_MS)
    leader.sent.clear()
    drill.run(pause_ms // 2)
    drill.require(not leader.sent, "L4", "an idle leader does not become quiescent")
    drill.run(2 * pause_ms)
    for follower in drill.followers:
        read = drill.ask(follower, Read, None, STALE)
        drill.succeeded([read], "L5", "a stale read")
        _, age_ms = read.result
        drill.require(age_ms <= 2 * pause_ms, "L5", f"a quiescent follower reports a staleness of {age_ms} ms")

    target = drill.rng.pick(drill.followers)
    drill.isolate(target)
    transfer = _transfer(drill, target)
    drill.run(PROMPT_MS)
    drill.cluster.network.heal()
    drill.succeeded([transfer], "L4", "a transfer from a quiescent leader", HEARTBEAT_MS + PROMPT_MS)


def slow_favourite(drill: Drill) -> None:
    """A follower's disk grows slower. It gets each entry only once, and leads only when it is fast again."""
    drill.start()
    leader = drill.leader
    favourite = drill.rng.pick(drill.followers)
    disk = favourite.host.disk
    speed = disk.speed
    leader.sent.clear()
    for write_ms in drill.config.retry_ms - 2 * PROMPT_MS, TIMEOUT_MS - 2 * PROMPT_MS:
        disk.speed = replace(speed, least_us=1000 * write_ms)
        drill.write()
        drill.run(write_ms - PROMPT_MS)
        drill.ask(leader, Read, None, LINEARIZABLE)  # the heartbeat responses are an occasion to resend
        drill.run(2 * PROMPT_MS)
    copies = sum(len(append.entries) for append in leader.sent_of(Append))
    drill.require(copies == 4, "R5", f"two followers get {copies} copies of two entries, although none was lost")
    drill.succeeded([drill.change(favourite, VOTER, priority=1)], "E12", "a change of priority")
    drill.run(NOTICED_MS)
    drill.require(not leader.events_of(TransferBegun), "E12", "a leader hands over to a member with a slow disk")
    disk.speed = speed
    drill.expect(lambda: drill.cluster.leader() is favourite.host, "E12", "a transfer by priority", START_MS)


def absent_favourite(drill: Drill) -> None:
    """The time for which a follower was cut off does not count against its disk."""
    drill.start()
    favourite = drill.rng.pick(drill.followers)
    _mute(drill, favourite)
    drill.succeeded([drill.change(favourite, VOTER, priority=1)], "E12", "a change of priority")
    drill.run(2 * TIMEOUT_MS)
    drill.cluster.network.heal()
    drill.expect(lambda: drill.cluster.leader() is favourite.host, "E12", "a transfer by priority", TIMEOUT_MS)


def _stall(drill: Drill, follower: Server, remaining_ms: int) -> None:
    """Hold up a write until the disk counts as stalled, and for `remaining_ms` after this returns."""
    follower.host.disk.freeze(1000 * (PROMPT_MS + NOTICED_MS + remaining_ms))
    drill.write()
    drill.run(NOTICED_MS)


def _mute(drill: Drill, server: Server) -> None:
    drill.cluster.network.cut = {(server.host.id, other.host.id) for other in drill.servers if other is not server}


def _transfer(drill: Drill, target: Server) -> Call:
    call = Call(drill)
    drill.leader.host.transfer(target.host.id, call)
    return call


def _fail_transfer(drill: Drill, target: Server) -> TimeoutNow:
    """Let a transfer fail because nobody hears its target, and return the order that the target got."""
    _mute(drill, target)
    drill.refused([_transfer(drill, target)], TransferFailed, "L3", "a transfer to a mute member", NOTICED_MS)
    drill.run(PROMPT_MS)
    drill.cluster.network.heal()
    return drill.leader.sent_of(TimeoutNow)[-1]


def _expect_ignored(drill: Drill, receiver: Server, late: Message, when: str) -> None:
    def campaigns() -> object:
        return [(server.host.node.term, server.sent_of(PreVoteRequest)) for server in drill.servers]

    before = campaigns()
    receiver.host.receive(late)
    drill.run(PROMPT_MS)
    drill.require(campaigns() == before, "L3", f"a member tries to take over {when}")
