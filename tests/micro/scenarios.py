"""What makers' programs rely on, on MicroPython in virtual time: `python -m tests.micro.scenarios NAME FOLDER`."""

import asyncio
import os
import sys

from tests.micro.virtual_time import Clock

CLOCK = Clock()

from micro.board import Refused  # noqa: E402
from micro.map import Map  # noqa: E402
from raft.errors import InvalidChange, OutcomeUnknown, ReadFailed, TransferFailed  # noqa: E402
from tests.micro.mesh import Mesh  # noqa: E402

LARGE = "x" * 200


async def until(condition, seconds=20):
    """Return the condition's first true value."""
    deadline_ms = CLOCK.now_ms() + seconds * 1000
    while not condition():
        assert CLOCK.now_ms() < deadline_ms, "timed out"
        await asyncio.sleep(0.01)
    return condition()


async def raises(kind, words, awaitable):
    try:
        await awaitable
    except kind as error:
        assert words in str(error), str(error)
    else:
        raise AssertionError("nothing was raised")


async def read_locally(board, query):
    return board.local.read(query)


async def start(mesh, make_machine=Map, ids="abc", **settings):
    """Start boards, and return the leader and a follower once there is a tenure."""
    for id in ids:
        mesh.start(id, make_machine(), **settings)
    return await roles(mesh)


async def roles(mesh):
    leader = (await until(lambda: [board for board in mesh.boards.values() if board.is_leader]))[0]
    return leader, [mesh.boards[id] for id in sorted(mesh.boards) if id != leader.node.id][0]


def cut_power(mesh):
    for id in list(mesh.boards):
        mesh.kill(id)


def erase(mesh, id):
    mesh.kill(id)
    os.rename(f"{mesh.folder}/{id}", f"{mesh.folder}/erased")


class Pump:
    """Runs a job on every board, and records who drives."""

    def __init__(self, mesh):
        self.drivers = []
        for board in mesh.boards.values():
            self.connect(board)

    def connect(self, board):
        @board.while_leader
        async def drive(lead):
            self.drivers.append(board)
            try:
                await asyncio.sleep(1000)
            finally:
                self.drivers.remove(board)


async def take_over(mesh, fault, within_ms, **settings):
    """Check that the job ends in time after a fault, and moves to another board a margin later."""
    leader, _ = await start(mesh, **settings)
    pump = Pump(mesh)
    await until(lambda: pump.drivers == [leader])
    fault(leader)
    await asyncio.sleep(within_ms / 1000)
    assert not leader.is_leader and not pump.drivers
    await asyncio.sleep(0.9)
    assert not pump.drivers
    await until(lambda: pump.drivers)
    assert pump.drivers[0] is not leader
    return leader


async def cut_off_leader_ends_its_job_within_two_seconds(mesh):
    await take_over(mesh, lambda leader: mesh.air.silent.append(leader.node.id), 2001, election_timeout_ms=5000)


async def stalled_leader_ends_its_job_within_two_seconds(mesh):
    await take_over(mesh, lambda leader: mesh.stall(leader.node.id), 2001)


async def failed_leader_ends_its_job_at_once_and_says_so(mesh):
    leader = await take_over(mesh, lambda leader: (setattr(leader.node, "tick", None), leader.report(None)), 1)
    status = leader.status()
    assert (status["role"], status["leader"]) == ("failed", None) and "TypeError" in status["problem"]
    await raises(ReadFailed, "stopped", read_locally(leader, "x"))


async def successor_waits_for_a_leader_that_missed_the_transfer(mesh):
    leader, follower = await start(mesh, election_timeout_ms=5000)
    await asyncio.sleep(1)
    asyncio.create_task(raises(TransferFailed, "", leader.transfer(follower.node.id)))
    mesh.air.cut = [(id, leader.node.id) for id in "abc"]
    await until(lambda: follower.node.leading)
    assert leader.is_leader
    await until(lambda: follower.is_leader)
    assert not leader.is_leader


async def each_tenure_of_a_term_has_a_greater_token(mesh):
    leader, _ = await start(mesh, election_timeout_ms=5000)
    term, leads = leader.node.term, []

    @leader.while_leader
    async def note(lead):
        leads.append(lead)

    mesh.air.loss = 100
    await until(lambda: leads and leads[0].lost.is_set())
    mesh.air.loss = 0
    await until(lambda: len(leads) == 2)
    assert leader.node.term == term and leads[1].token > leads[0].token and not leads[1].lost.is_set()


async def job_that_raises_is_restarted_only_during_its_tenure(mesh):
    leader, _ = await start(mesh)
    starts = []

    @leader.while_leader
    async def flaky(lead):
        starts.append(lead)
        try:
            await asyncio.sleep(0 if len(starts) < 3 else 1000)
        finally:
            raise ValueError("broken")

    await until(lambda: "broken" in (leader.status()["problem"] or ""))
    await until(lambda: len(starts) == 3)
    await leader.transfer()
    await asyncio.sleep(5)
    assert len(starts) == 3 and leader.status()["problem"] is None


async def close_runs_the_cleanup_of_jobs_and_fails_waiters(mesh):
    leader, _ = await start(mesh)
    pump = Pump(mesh)
    waiter = asyncio.create_task(raises(ReadFailed, "stopped", leader.wait_for_change("x", None)))
    await until(lambda: pump.drivers)
    await leader.close()
    assert not pump.drivers and leader.status()["role"] == "stopped"
    await waiter


async def wait_for_change_wakes_only_for_its_key_and_can_be_cancelled(mesh):
    leader, follower = await start(mesh)
    cancelled = asyncio.create_task(follower.wait_for_change("x", None))
    waiter = asyncio.create_task(follower.wait_for_change("x", None))
    await follower.put("other", 1)
    cancelled.cancel()
    await asyncio.sleep(1)
    assert cancelled.done() and not waiter.done()
    await leader.put("x", [21.5])
    assert await waiter == [21.5] and follower.local.changed.waiting.peek() is None
    assert await follower.wait_for_change("x", "stale") == [21.5]


async def last_value_is_read_locally_after_a_restart_without_a_majority(mesh):
    _, follower = await start(mesh, lambda: Map(150))
    for setpoint in range(200):  # enough for a snapshot, and entries after it
        await follower.put("setpoint", setpoint + 0.5)
    await raises(Refused, "full", follower.put("setpoint", LARGE))
    cut_power(mesh)
    alone = mesh.start(follower.node.id)
    assert alone.local.get("setpoint") == 199.5
    await asyncio.sleep(10)
    assert await alone.wait_for_change("setpoint", None) == 199.5


async def unacknowledged_value_is_withdrawn_when_a_leader_is_heard(mesh):
    leader, _ = await start(mesh)
    id = leader.node.id
    await leader.put("x", "kept")
    mesh.air.silent = [id]
    await raises(OutcomeUnknown, "", leader.put("x", "lost"))
    assert leader.local.get("x") == "kept"
    mesh.kill(id)
    await roles(mesh)
    restarted = mesh.start(id)
    assert restarted.local.get("x") == "lost"
    mesh.air.silent = []
    assert await restarted.wait_for_change("x", "lost") == "kept"


class Echo:
    """Returns, and keeps, what a command evaluates to."""

    def __init__(self):
        self.state = []

    def apply(self, entry):
        self.state.append(entry.index)
        return eval(entry.data.decode())

    def read(self, query):
        return self.state


async def results_are_the_same_at_level_4(mesh):
    await results_are_the_same_at_the_leader_and_at_a_follower(mesh, feature_level=4)


async def results_are_the_same_at_the_leader_and_at_a_follower(mesh, **settings):
    boards = await start(mesh, Echo, **settings)
    for board in boards:
        for text in ("21.5", "-3", "1 << 70", "[1, (2, None)]", "{'a': b'b'}", "None", "True", "'ä'", "1", "2"):
            assert repr(await board.propose(text.encode())) == repr(eval(text)), text
        assert await board.propose(b"'x' * 3837") == "x" * 3837
        for text in ("object()", "float('nan')", "{1: 2}", "'x' * 3838"):
            await raises(OutcomeUnknown, "was applied", board.propose(text.encode()))
    assert boards[0].is_leader


async def command_that_makes_the_machine_raise_is_unknown_and_stops_the_member(mesh):
    leader, follower = await start(mesh, Echo)
    try:
        await follower.propose(b"1 / 0")
    except OutcomeUnknown as error:
        assert error.reason == "this member has failed", error
    assert not leader.is_leader and "ZeroDivisionError" in leader.status()["problem"]


async def cancelled_puts_do_not_block_or_overtake_later_ones(mesh):
    _, follower = await start(mesh)
    for delay_ms in range(0, 30, 3):
        puts = [asyncio.create_task(follower.put("x", "cancelled")) for _ in range(2)]
        await asyncio.sleep(delay_ms / 1000)
        for task in puts:
            task.cancel()
        await follower.put("x", delay_ms)
        await asyncio.sleep(0.5)
        assert await follower.get("x") == delay_ms


async def local_read_sees_a_put_that_has_returned(mesh):
    _, follower = await start(mesh)
    for number in range(20):
        await follower.put("x", number)
        assert follower.local.get("x") == number


async def result_three_survives_a_resent_request(mesh):
    leader, follower = await start(mesh, Echo, feature_level=4)
    mesh.air.cut = [(follower.node.id, leader.node.id)]
    proposal = asyncio.create_task(follower.propose(b"3"))
    await asyncio.sleep(0.1)
    mesh.air.cut = []
    assert await proposal == 3


async def own_machine_is_queried_by_copy_and_refuses_put(mesh):
    _, follower = await start(mesh, Echo)
    await follower.propose(b"0")
    (await follower.read()).clear()
    follower.local.read(None).clear()
    assert len(follower.local.read(None)) == 1
    await raises(Refused, "use propose", follower.put("x", 1))
    assert "no snapshot()" in follower.status()["problem"]
    cut_power(mesh)
    alone = mesh.start("a", Echo())
    await raises(ReadFailed, "has not heard from a leader", read_locally(alone, None))
    waiter = asyncio.create_task(alone.wait_for_change(None, None))
    mesh.start("b", Echo())
    assert len(await waiter) == 1


async def new_mesh_stores_numbers_before_its_last_board_starts(mesh):
    leader, follower = await start(mesh, lambda: Map(100), "ab")
    await follower.put("x", 21.5)
    await raises(Refused, "full", leader.put("x", LARGE))
    late = mesh.start("c", Map(1000))
    assert await late.get("x") == 21.5
    assert late.status()["map_bytes"] == 100 and "1000 here, but 100 is in force" in late.status()["problem"]


async def raising_the_limit_does_not_revive_a_refused_put(mesh, **settings):
    leader, _ = await start(mesh, lambda: Map(100), **settings)
    await leader.put("pump", "off")
    await raises(Refused, "full", leader.put("pump", LARGE))
    cut_power(mesh)
    leader, follower = await start(mesh, lambda: Map(1000))
    assert await leader.get("pump") == await follower.get("pump") == "off"
    await follower.put("other", LARGE)
    assert follower.status()["problem"] is None


async def entries_from_before_the_logged_limit_keep_their_results_everywhere(mesh):
    await raising_the_limit_does_not_revive_a_refused_put(mesh, feature_level=4)
    await check_replacement(mesh)


async def check_replacement(mesh):
    leader, follower = await roles(mesh)
    id = follower.node.id
    erase(mesh, id)
    await leader.remove(id)
    joined = mesh.start(id, Map(1000), join=True)
    await leader.add(id, joined.status()["incarnation"])
    assert await joined.get("pump") == "off"


async def power_cut_after_the_limits_snapshot_does_not_revive_a_refused_put(mesh):
    leader, _ = await start(mesh, lambda: Map(100), feature_level=4)
    await leader.put("pump", "off")
    await raises(Refused, "full", leader.put("pump", LARGE))
    cut_power(mesh)
    for id in "abc":
        mesh.start(id, Map(1000)).node.log.compact = lambda index: None  # as if the power failed just before
    await until(lambda: all(board.node.snapshots.newest for board in mesh.boards.values()))
    cut_power(mesh)
    await start(mesh, lambda: Map(1000))
    await check_replacement(mesh)


async def board_that_first_starts_after_the_limit_was_raised_does_not_revive_a_refused_put(mesh):
    _, follower = await start(mesh, lambda: Map(100), "ab", feature_level=4)
    await follower.put("pump", "off")
    await raises(Refused, "full", follower.put("pump", LARGE))
    cut_power(mesh)
    _, follower = await start(mesh, lambda: Map(1000), "ab", feature_level=4)
    assert "1000 here, but 100 is in force: upgrade and start all boards" in follower.status()["problem"]
    cut_power(mesh)
    _, follower = await start(mesh, lambda: Map(1000), "ab")
    await follower.put("large", LARGE)  # a board that has never started does not hold the new limit back
    await follower.delete("large")
    late = mesh.start("c", Map(1000))
    assert await late.get("pump") == "off"
    await until(lambda: follower.status()["problem"] is None)
    await late.put("other", LARGE)


async def map_over_a_lowered_limit_can_only_shrink(mesh):
    leader, _ = await start(mesh)
    for key in "xyz":
        await leader.put(key, LARGE)
    cut_power(mesh)
    _, follower = await start(mesh, lambda: Map(100))
    await raises(Refused, "full", follower.put("new", ""))
    await follower.put("x", LARGE[1:])
    await follower.delete("y")
    assert await follower.get() == ["x", "z"]


async def only_strings_are_stored_while_a_board_is_at_level_4(mesh):
    leader, follower = await start(mesh, feature_level=4)
    last_index = leader.node.log.last_index
    for board in (leader, follower):
        await raises(Refused, "upgrade", board.put("x", 21.5))
    assert leader.node.log.last_index == last_index


async def erased_board_is_reported_and_the_remedy_works(mesh, join=False):
    leader, follower = await start(mesh)
    id = follower.node.id
    await follower.put("pump", "off")
    erase(mesh, id)
    erased = mesh.start(id, join=join)
    await asyncio.sleep(3)
    problem = leader.status()["problem"]
    assert "erased" in problem and problem == erased.status()["problem"]
    assert erased.status()["role"] == "erased"
    for call in problem.split("await ")[1:]:
        await eval("leader." + call.replace(", then ", ""), {"leader": leader})
    assert await erased.get("pump") == "off"
    assert [board.status()["problem"] for board in mesh.boards.values()] == [None] * 3
    mesh.kill([other for other in "abc" if other not in (id, leader.node.id)][0])
    await erased.put("pump", "on")


async def erased_board_that_once_joined_is_reported_too(mesh):
    await erased_board_is_reported_and_the_remedy_works(mesh, join=True)


async def board_without_a_majority_says_so(mesh):
    leader, follower = await start(mesh)
    for id in list(mesh.boards):
        if id != follower.node.id:
            mesh.kill(id)
    await until(lambda: "no leader" in (follower.status()["problem"] or ""))
    mesh.start(leader.node.id, Map())
    await until(lambda: follower.status()["problem"] is None)


async def removed_board_says_how_to_add_it_again(mesh):
    leader, follower = await start(mesh)
    waiter = asyncio.create_task(raises(ReadFailed, "removed", follower.wait_for_change("x", None)))
    await raises(InvalidChange, "no such board", leader.remove("typo"))
    await leader.remove(follower.node.id)
    await waiter
    problem = follower.status()["problem"]
    assert "removed" in problem
    await eval("leader." + problem.split("await ")[1], {"leader": leader})
    await follower.put("x", 1)
    assert follower.status()["problem"] is None


async def main(name, folder):
    await asyncio.wait_for(globals()[name](Mesh("abc", CLOCK, folder)), 300)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
