"""Drills with more commands than a member can apply (contract R7, N14)."""

from itertools import pairwise

from quorate.raft.errors import Overloaded
from quorate.raft.machines.kv_commands import put
from quorate.raft.machines.session_commands import StoreBytes

from .drill import PROMPT_MS, TIMEOUT_MS, Call, Drill

# The figures of the contract.
MAX_WAIT_MS = 2500
LEARNING_MS = 500
FIRST_BURST = 32
REPLAY_MS = 2000


def slow_commands(drill: Drill) -> None:
    """Send bursts at changing paces. The leader takes about as many commands as it can answer in time."""
    drill.start()
    leader = drill.leader
    for call_ms in drill.rng.shuffle([drill.rng.between(90, 110), drill.rng.between(200, 240)]):
        leader.call_ms = call_ms
        for _ in range(2 + LEARNING_MS // call_ms):
            drill.write()
        _overload(drill, PROMPT_MS + call_ms)
        drill.run(call_ms)
    spans_ms = [b - a for a, b in pairwise([0, *[save.applying_ms for save in leader.saves if save.applying_ms]])]
    if drill.config.snapshot_growth_percent:
        is_apt = len(spans_ms) > 1 and all(abs(span_ms - REPLAY_MS) <= LEARNING_MS for span_ms in spans_ms)
    else:
        is_apt = not spans_ms
    drill.require(is_apt, "N14", f"snapshots follow {spans_ms} of {leader.applying_ms} ms of commands")


def bursts(drill: Drill) -> None:
    """Surprise a typed machine with bursts of quick and of slow commands."""
    drill.start()
    leader = drill.leader
    log = leader.host.node.log
    drill.run(TIMEOUT_MS)
    commands = [drill.command() for _ in range(drill.rng.between(FIRST_BURST + 5, FIRST_BURST + 10))]
    calls = [drill.propose(command) for command in commands[:-2]]
    drill.run(0)
    calls += [drill.propose(command) for command in commands[-2:]]
    drill.succeeded(calls, "R7", "a burst of quick commands")
    drill.require(leader.host.machine.commands == commands, "R7", "a burst is applied out of order")

    drill.run(LEARNING_MS // 2)
    calls = [drill.propose() for _ in commands]
    drill.run(0)
    drill.require(log.last_index - log.applied_index >= len(calls), "R7", "the leader holds commands at a proven pace")

    drill.run(15 * TIMEOUT_MS)
    leader.call_ms = drill.rng.between(55, 65)
    _overload(drill, LEARNING_MS)
    leader.call_ms = 0

    drill.run(15 * TIMEOUT_MS)
    calls = [drill.propose() for _ in range(2 * FIRST_BURST)]
    drill.run(0)
    appended = log.last_index - log.applied_index
    drill.require(0 <= appended - FIRST_BURST <= 4, "R7", f"the leader appends {appended} commands of a burst at once")
    leader.host.crash()
    drill.answered(calls, "C2", "failing the commands of a member that has stopped")


def _overload(drill: Drill, refusal_ms: int) -> None:
    call_ms = drill.leader.call_ms
    calls: list[Call] = []
    puts: list[Call] = []
    for _ in range(2):
        calls += [drill.propose() for _ in range(3 * MAX_WAIT_MS // (2 * call_ms))]
        if drill.is_typed:
            puts.append(drill.propose(StoreBytes(drill.command(put(b"key", b"value")))))
            calls.append(drill.propose())
        drill.run(2 * call_ms)
    calls.append(drill.propose())
    drill.answered(calls, "R7", "a command that the leader has accepted", MAX_WAIT_MS + LEARNING_MS)
    drill.succeeded(puts, "R7", "a put beside slow commands", PROMPT_MS + call_ms)
    refused = [call for call in calls if call.error is not None]
    drill.refused(refused, Overloaded, "R7", "a command too many")
    drill.require(all(call.took_ms <= refusal_ms for call in refused), "R7", "the leader refuses a command late")
    work_ms = call_ms * (len(calls) - len(refused))
    drill.require(work_ms >= MAX_WAIT_MS - LEARNING_MS, "R7", f"the leader takes only {work_ms} ms of commands")


def large_commands(drill: Drill) -> None:
    """Send large commands faster than the leader, and then a follower, applies them. Memory stays bounded."""
    drill.start()
    per_limit = 3
    size_bytes = drill.config.max_uncommitted_bytes // per_limit
    for server in drill.leader, drill.rng.pick(drill.followers):
        server.call_ms = 130
        log = server.host.node.log
        for _ in range(8 * per_limit):
            drill.propose(drill.command(size_bytes=size_bytes))
            drill.run(drill.rng.between(40, 45))
        waiting = log.last_index - log.applied_index
        drill.require(waiting <= 4 * per_limit, "R7", f"{server.host.id} holds {waiting * size_bytes} unapplied bytes")
        server.call_ms = 0
        drill.expect(drill.is_level, "R5", "catching up", 4 * TIMEOUT_MS)
