"""Steps that make a member unfit to vote or to lead for a while."""

from quorate.raft.errors import TransferFailed
from quorate.raft.messages import Message, PreVoteRequest, TimeoutNow
from tests.transport_sim.drills.drill import NOTICED_MS, PROMPT_MS, Drill
from tests.transport_sim.drills.server import Server


def stall(drill: Drill, follower: Server, remaining_ms: int) -> None:
    """Hold up a write until the disk counts as stalled, and for `remaining_ms` after this returns."""
    follower.host.disk.freeze(1000 * (PROMPT_MS + NOTICED_MS + remaining_ms))
    drill.write()
    drill.run(NOTICED_MS)


def mute(drill: Drill, server: Server) -> None:
    drill.cluster.network.cut = {(server.host.id, other.host.id) for other in drill.servers if other is not server}


def fail_transfer(drill: Drill, target: Server) -> TimeoutNow:
    """Let a transfer fail because nobody hears its target, and return the order that the target got."""
    mute(drill, target)
    drill.refused([drill.transfer(target)], TransferFailed, "L3", "a transfer to a mute member", NOTICED_MS)
    drill.run(PROMPT_MS)
    drill.cluster.network.heal()
    return drill.leader.sent_of(TimeoutNow)[-1]


def expect_ignored(drill: Drill, receiver: Server, late: Message, when: str) -> None:
    def campaigns() -> object:
        return [(server.host.node.term, server.sent_of(PreVoteRequest)) for server in drill.servers]

    before = campaigns()
    receiver.host.receive(late)
    drill.run(PROMPT_MS)
    drill.require(campaigns() == before, "L3", f"a member tries to take over {when}")
