"""Drills with steady writes, which watch when the members take their snapshots (contract N1, N9, N10, N12)."""

from itertools import pairwise

from quorate.raft.changes import LEARNER, Change
from quorate.raft.driver.actor import Tick
from quorate.raft.driver.requests import Backup
from quorate.raft.events.observer import TransferBegun
from quorate.raft.machines.session_commands import COMPARE
from quorate.raft.messages import TimeoutNow
from quorate.transport_sim.checks.storage_rules import AMORTIZED_THRESHOLDS, MAX_THRESHOLDS
from quorate.transport_sim.faults.backups import SnapshotReader

from .drill import PROMPT_MS, TIMEOUT_MS, Call, Drill


def long_snapshots(drill: Drill, has_learner: bool) -> None:
    """Make snapshots stall their members. Beside a learner, the two voters cannot spare their leader."""
    drill.start()
    stall_ms = drill.rng.between(TIMEOUT_MS // 4 + 10, TIMEOUT_MS // 3)
    voters = [drill.leader, *drill.rng.shuffle(drill.followers)]
    if has_learner:
        drill.leader.host.change([Change(voters.pop().host.id, LEARNER)], Call(drill))
    for server in drill.servers:
        server.host.snapshot_us = 1000 * stall_ms
    known = [len(server.saves) + 1 for server in voters]  # the first shows how long they take
    term = drill.leader.host.node.term
    max_entries = MAX_THRESHOLDS * drill.config.snapshot_entries
    for _ in range(max_entries + drill.config.snapshot_entries):
        drill.run(2 * TIMEOUT_MS // 3)
        drill.expect(lambda: drill.cluster.leader() is not None, "N9", "a transfer")
        drill.propose()
    for server in drill.servers:
        is_prompt = server in voters or len(server.saves) >= MAX_THRESHOLDS
        drill.require(is_prompt, "N1", "a learner, which no quorum needs, puts its snapshots off")
    starts_ms = []
    for server, count in zip(voters, known, strict=True):
        entries = [save.entry for save in server.saves[count - 1 :]]
        is_apt = 2 <= len(entries) <= 3 and all(b - a < max_entries for a, b in pairwise(entries))
        drill.require(is_apt, "N9", f"{server.host.id} does not keep to one slot: it saves the entries {entries}")
        is_free = has_learner or all(save.since_led_ms >= TIMEOUT_MS // 2 for save in server.saves[count:])
        drill.require(is_free, "N9", f"{server.host.id} stalls while clients take it for the leader")
        starts_ms += [save.at_ms for save in server.saves[count:]]
    _check_apart(drill, starts_ms, stall_ms)
    elections = drill.leader.host.node.term - term
    max_elections = 0 if has_learner else len(starts_ms) + 1  # a slot may end before its former leader can use it
    drill.require(elections <= max_elections, "N9", "snapshots cause a needless election")


def missed_slots(drill: Drill) -> None:
    """Write in bursts that jump far into a slot. A voter then waits for its next one, unless its log is too long."""
    drill.start()
    for server in drill.servers:
        server.host.snapshot_us = 1000 * TIMEOUT_MS // 3
    known = [len(server.saves) for server in drill.servers]
    max_entries = MAX_THRESHOLDS * drill.config.snapshot_entries
    for count in (6, 6, 3) * 7:  # one entry more than two slots, so each burst ends at every position
        drill.succeeded([drill.propose() for _ in range(count)], "N9", "a burst")
        drill.run(2 * TIMEOUT_MS // 3 + PROMPT_MS)
        longest = max(host.node.log.applied_index - host.snapshot_index for host in drill.cluster.hosts)
        drill.require(longest < max_entries, "N9", f"a member waits for its slot after {longest} entries")
    pairs = [pair for each, count in zip(drill.servers, known, strict=True) for pair in pairwise(each.saves[count:])]
    entries = sorted(b.entry for a, b in pairs if b.entry - a.entry < max_entries)
    is_apart = all(b - a >= max_entries // 4 for a, b in pairwise(entries))
    drill.require(is_apart, "N9", f"voters leave each other less than half a slot: they save the entries {entries}")


def failing_snapshots(drill: Drill) -> None:
    """A snapshot that fails stays due. One that waits for a longer log is due once the disk is full."""
    drill.start()
    host = drill.leader.host
    host.failing_snapshots = 1.0
    drill.write(drill.command(size_bytes=4 * drill.config.snapshot_bytes))
    drill.run(PROMPT_MS)
    host.failing_snapshots = 0.0
    drill.expect(lambda: host.snapshot_index > 0, "N8", "the retry of a snapshot", 3 * TIMEOUT_MS)
    drill.write(drill.command(size_bytes=drill.config.snapshot_bytes))
    host.disk.space.fill()
    drill.expect(lambda: drill.leader.saves[-1].entry == host.node.log.applied_index, "N10", "compacting a full disk")


def requested_snapshots(drill: Drill) -> None:
    """Ask all members for a snapshot, as a new version does. Only their restores have shown that it will stall them."""
    stall_ms = drill.rng.between(TIMEOUT_MS // 4 + 10, TIMEOUT_MS // 3)
    hosts = drill.cluster.hosts
    for duration_ms in 0, stall_ms:
        for host in hosts:
            host.crash()
            host.restoring_us = host.snapshot_us = 1000 * duration_ms
        drill.start()
        drill.write()
        drill.run(PROMPT_MS)
        for host in hosts:
            host.node.snapshots.goal = host.node.log.applied_index
            host.tell(Tick())
        within_ms = PROMPT_MS + 3 * len(hosts) * duration_ms
        drill.expect(
            lambda: all(each.snapshot_index >= each.node.snapshots.goal for each in hosts),
            "M15",
            "a snapshot",
            within_ms,
        )
    _check_apart(drill, [server.saves[-1].at_ms for server in drill.servers], stall_ms)
    drill.run(2 * stall_ms)
    drill.write()
    drill.run(PROMPT_MS)
    reader = SnapshotReader(drill.cluster, hosts[-1], drill.rng)
    reader.copy(hosts[-1].node.log.applied_index)
    drill.expect(lambda: reader.is_done, "N12", "a copy, which has no slot to wait for,", stall_ms + PROMPT_MS)


def irreplaceable_leader(drill: Drill) -> None:
    """Ask a leader for long snapshots while its transfers fail, and then while a follower is down."""
    drill.start()
    server = drill.leader
    host = server.host
    host.snapshot_us = 1000 * TIMEOUT_MS // 3

    def count_transfers() -> int:
        drill.write()
        server.events.clear()
        goal = host.node.snapshots.goal = host.node.log.applied_index
        drill.expect(lambda: host.snapshot_index >= goal, "N9", "the leader's snapshot", 5 * TIMEOUT_MS)
        return sum(type(event) is TransferBegun for event in server.events)

    count_transfers()  # the first shows how long they take
    drill.cluster.network.hold([(host.id, each.host.id) for each in drill.followers], (TimeoutNow,))
    for _ in range(2):
        drill.require(count_transfers() == 1, "N9", "the leader does not try one transfer before its snapshot")
    drill.rng.pick(drill.followers).host.crash()
    drill.run(TIMEOUT_MS)
    drill.require(not count_transfers(), "N9", "a leader that the quorum needs hands over before its snapshot")


def _check_apart(drill: Drill, starts_ms: list[int], stall_ms: int) -> None:
    is_apart = all(b - a >= stall_ms for a, b in pairwise(sorted(starts_ms)))
    drill.require(is_apart, "N9", f"voters stall together, for {stall_ms} ms from {starts_ms}")


def staggered_snapshots(drill: Drill) -> None:
    """Write past the threshold. Members begin at different entries, and none waits long."""
    drill.bootstrap()
    threshold = drill.config.snapshot_entries
    known = [len(server.saves) for server in drill.servers]
    for _ in range(2 * threshold):
        drill.write()
        drill.run(PROMPT_MS // 4)
    entries = [save.entry for each, count in zip(drill.servers, known, strict=True) for save in each.saves[count:][:1]]
    drill.require(len(set(entries)) == len(drill.servers), "N10", f"members begin their snapshots at {entries}")
    drill.rest()


def growing_state(drill: Drill) -> None:
    """Let a sole member's state outgrow the threshold in bytes. Its log follows, up to a limit."""
    drill.start()
    server = drill.leader
    host = server.host
    log = host.node.log
    threshold_bytes = drill.config.snapshot_bytes
    stall_ms = drill.rng.between(5, PROMPT_MS // 2)
    host.snapshot_us = 1000 * stall_ms
    state_bytes = log_bytes = 0
    while state_bytes < 4 * AMORTIZED_THRESHOLDS * threshold_bytes:
        covered = host.snapshot_index
        size_bytes = threshold_bytes // drill.rng.pick((2, 2, 8))
        drill.write(drill.command(size_bytes=size_bytes))
        drill.run(PROMPT_MS)
        log_bytes += size_bytes
        if host.snapshot_index == covered:
            due_bytes = min(max(state_bytes // 2, threshold_bytes), AMORTIZED_THRESHOLDS * threshold_bytes)
            drill.require(log_bytes < due_bytes, "N10", f"no snapshot of {state_bytes} bytes follows {log_bytes} more")
            continue
        log_bytes = 0
        state_bytes = len(host.disk.snapshots[-1][1])
        tail_bytes = sum(len(log.entry(index + 1).data) for index in range(log.base_index, host.snapshot_index))
        is_apt = 4 * tail_bytes <= threshold_bytes and (tail_bytes or 4 * size_bytes > threshold_bytes)
        drill.require(is_apt, "N1", f"the log keeps {tail_bytes} bytes from before the snapshot")
        last = server.actor.snapshots
        assert last is not None
        is_true = (last.size_bytes, last.stall_ms) == (
            state_bytes,
            stall_ms,
        ) and stall_ms <= last.duration_ms <= PROMPT_MS
        drill.require(is_true, "O1", "the status misstates the size or the duration of the last snapshot")


def compared_state(drill: Drill, is_shared: bool) -> None:
    """Have a typed machine compared, whose capture should, or should not, become a snapshot too."""
    drill.bootstrap()
    drill.write()
    drill.run(TIMEOUT_MS)
    starts_ms = sorted(save.at_ms for server in drill.servers for save in server.saves[-1:])
    is_apart = len(starts_ms) == 2 and starts_ms[1] - starts_ms[0] > PROMPT_MS // 2
    drill.require(is_apart, "T5", f"two idle members take their snapshots at {starts_ms} ms")
    log = drill.leader.host.node.log
    first = log.last_index + 1
    for server in drill.servers:
        server.sessions.state.every_entries = 4
    for _ in range(5):
        drill.write()
        drill.run(PROMPT_MS)
    compared = [index for index in range(first, log.last_index + 1) if log.entry(index).data[:1] == bytes([COMPARE])]
    drill.require(compared, "M16", "the states are not compared")
    for server in drill.servers:
        saved = [save.entry for save in server.saves if save.entry >= first]
        drill.require(saved == (compared if is_shared else []), "N12", f"comparing {compared} saves {saved}")
    if is_shared:
        _back_up_between_comparisons(drill)


def _back_up_between_comparisons(drill: Drill) -> None:
    """A comparison's snapshot serves backups until the next write. On a slow disk, comparisons outpace snapshots."""
    server = drill.leader
    for server.save_ms in (0,) * 4 + (TIMEOUT_MS,) * 7:
        covered = server.host.snapshot_index
        drill.write()
        drill.run(PROMPT_MS)
        if server.host.snapshot_index > covered:
            captures = server.captures
            drill.succeeded([drill.ask(server, Backup)], "N12", "a backup")
            drill.require(server.captures == captures, "N12", "a backup does not use the snapshot of a comparison")
