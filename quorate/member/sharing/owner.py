"""The owner's side: it relays the calls of attached processes, reports to them, and picks the one that runs the jobs.

It never waits for any of them. One that does not read gets no more reports or entries until it does.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from quorate.actors.client.deadline import Deadline
from quorate.actors.machine import is_store
from quorate.actors.runtime.alarm import Alarm
from quorate.member.leadership import BaseJobs
from quorate.raft.errors import RaftError
from quorate.raft.machines import kv_ranges
from quorate.raft.machines.kv import KeyValue
from quorate.raft.members.tenure import Tenure
from quorate.runtime.member import Workers
from quorate.transport_zmq.sockets.client_listener import FULL, GONE, SENT
from quorate.transport_zmq.wire.calls import CALLS, Part
from quorate.transport_zmq.wire.client_answers import of_error

from .copies import Feed, checksums_of
from .protocol import MAX_BACKLOG_BYTES, VERSION, Edition, Message, Pipe, Receiver, Role, Roster, View

if TYPE_CHECKING:
    from quorate.client.core import Core
    from quorate.member.links import MemberLinks
    from quorate.member.ticks.steward import Steward
    from quorate.runtime.member import MemberRuntime

    from .cache_feed import CacheFeed, HostCache

IDLE_POLL_S = 1.0  # how often a ready member checks that it still is; each check costs as much as a heartbeat
UNREADY_POLL_S = 0.05
REATTACH_MS = 500  # after a takeover, jobs wait this long for the other processes
MAX_SILENT_S = 10.0  # until the owner takes a sibling's queues; long, since a job that holds the GIL silences it too
FEED_PAUSE_S = 0.0005  # between two messages of a long feed, which leaves the loop to the node
MAX_ATTACHED = 1024

_SCHEDULES = b"quorate/schedules/"  # `runtime.schedules.PREFIX`, which a member without schedules need not load
_FIRST_SCHEDULE = kv_ranges.between(_SCHEDULES, kv_ranges.after_prefix(_SCHEDULES), 1)


class Readiness(NamedTuple):
    """The result of a check: when it was made, and why the member was not ready, or ""."""

    at_ms: int
    why_not_ready: str


@dataclass(eq=False)
class Candidate:
    """What the owner knows about the leader-only jobs and the queues of one process.

    Attributes:
        joined_ms: when the process first ran the member, or attached to it.
        is_willing: whether it has jobs, and the class that the member runs.
        is_busy: whether one of its jobs is running.
        granted: the last token with which it was allowed to run jobs.
        done: the last token with which it has promised to start no more jobs.
        silent_s: for how long it has left reports unanswered. The owner's own pauses do not count.
        parent: see `Roster.lineage`.
        queues: those whose jobs it takes, if it has the owner's edition.
    """

    joined_ms: int = 0
    is_willing: bool = False
    is_busy: bool = False
    granted: int = 0
    done: int = 0
    silent_s: float = 0.0
    parent: int = 0
    queues: frozenset[str] = frozenset()


class Owner:
    """Serves the processes of a member that this process runs, from its launch to its release.

    Args:
        cleared: see `View`; as the last owner has reported it.
        wake: called when `check` is due early, or the member should stop because it has a `successor` or `has_left`.

    Attributes:
        readiness: the result of the last `check`. It is replaced as a whole, so any thread may read it.
        successor: the edition to which the member is being handed over, if any.
        runner: the process that may run jobs in `tenure`, if any.
        has_jobs: whether any process has leader-only jobs, and would run them.
    """

    def __init__(
        self,
        runtime: MemberRuntime,
        edition: Edition,
        jobs: BaseJobs,
        joined_ms: int,
        *,
        core: Core[MemberLinks],
        roster: Roster,
        is_takeover: bool,
        cleared: int,
        wake: Callable[[], object],
    ) -> None:
        assert runtime.supervisor.node is not None
        self.runtime = runtime
        self.node = runtime.supervisor.node
        self.edition = edition
        self.successor: Edition | None = None
        self.has_left = False
        self.attached: list[AttachedProcess] = []
        self.readiness = Readiness(runtime.clock.now_ms(), "it is starting")
        self.tenure: Tenure | None = None
        self.runner: Candidate | None = None
        self.has_jobs = False
        self._core = core
        self._roster = roster
        self._steward: Steward | None = None
        self._cache: HostCache | None = None
        self._jobs = jobs
        self.wake = wake
        self._own = Candidate(joined_ms)
        self._granted = 0  # the last token that any process was given
        self._grants_from_ms = runtime.clock.now_ms()
        if is_takeover:
            self._grants_from_ms += REATTACH_MS  # one of the others may still be running a job (contract H12)
        if runtime.membership.keeper is not None:
            runtime.membership.keeper.note_takeover(cleared)
        runtime.workers = self._workers
        signals = self.node.signals
        signals.contact.add(self.node.staleness_ms)  # for its effect: it brings a leader's `current_ms` up to date
        for signal in (signals.role, signals.contact, signals.down):
            signal.add(self.assign_jobs)
        signals.role.add(self.report)
        self.assign_jobs()

    @property
    def leases_ticks(self) -> bool:
        """Whether the member's processes may claim ticks. Those of a witness may not, since it has no store."""
        return self.node.has_state

    @property
    def parents(self) -> list[int]:
        """The masters and reloaders that have a child among the member's processes; see `Roster.lineage`."""
        _, own = self._roster.lineage()
        return sorted(filter(None, {own, *(each.candidate.parent for each in self.attached)}))

    def _workers(self) -> Workers:
        others = [each for each in self._roster.present() if each.pid != self._roster.pid]
        if any(each.role in (Role.WORKER, Role.RELOADED) for each in others):
            return Workers.STAYING
        drained = {each.drained_pid for each in self.attached}
        is_draining = any(each.role is Role.STOPPING and each.pid not in drained for each in others)
        return Workers.DRAINING if is_draining else Workers.NONE

    def has_sibling_for(self, queue: str) -> bool:
        """Whether another process takes a queue's jobs, which here would compete with the member for the GIL (Q6)."""
        if self.runtime.clock.now_ms() < self._grants_from_ms and self._workers() is Workers.STAYING:
            return True  # after a takeover, it has yet to attach and say so
        candidates = (process.candidate for process in self.attached)
        return any(queue in each.queues and each.silent_s <= MAX_SILENT_S for each in candidates)

    def want_cache(self) -> HostCache | None:
        """Keep the read lease for a while. Return the source of copies; None unless the store is the built-in one."""
        store = self.node.store
        if self._cache is None and type(store) is KeyValue:  # a subclass may change keys in its own way
            from .cache_feed import HostCache  # only Django reads the cache

            self._cache = HostCache(self.runtime, store)
        if self._cache is not None:
            self._cache.want()
        return self._cache

    def accept(self, pipe: Pipe) -> None:
        """Serve a process that has connected."""
        if len(self.attached) < MAX_ATTACHED:
            self.attached.append(AttachedProcess(self, pipe))
            self.wake()
        else:
            pipe.send(("refused", f"{MAX_ATTACHED} other processes, which is the limit"))
            pipe.close()

    def check(self, waited_s: float = 0.0) -> float:
        """Bring the readiness, the jobs and the attached processes up to date; return when to do so again."""
        self.readiness = Readiness(self.runtime.clock.now_ms(), self.runtime.state.why_not_ready())
        if not self.readiness.why_not_ready:
            self._core.links.was_ready = True
        for process in self.attached:
            process.candidate.silent_s += waited_s  # not by the clock, which would count the owner's own pauses
        self._look_for_schedules()
        self.assign_jobs()
        if self._steward is not None and not self.runtime.settings.is_stand_in:  # which would miss every schedule
            self._steward.survey(is_ready=not self.readiness.why_not_ready)
        self.report()
        if self.readiness.why_not_ready:
            return UNREADY_POLL_S
        if self.attached:
            # Reports carry the tenure's expiry and the time of the last contact, which each heartbeat advances.
            return min(self.runtime.settings.heartbeat_interval_ms / 1000, IDLE_POLL_S)
        return IDLE_POLL_S

    def report(self) -> None:
        for process in self.attached:
            process.report()

    def metrics(self) -> str:
        """Return the member's metrics in Prometheus's format, or "" if it keeps none. Other tasks run meanwhile."""
        from quorate.actors.metrics.prometheus import exposition  # imports prometheus_client

        return "" if self.runtime.metrics is None else exposition(self.runtime.metrics.registry)

    def hand_over(self, successor: Edition) -> None:
        """A process has claimed the member. Report that first, so that the others leave the lock to it, then stop."""
        if self.successor is None or successor > self.successor:  # two deploys may claim it before it has stopped
            self.successor = successor
        self.check()
        self.wake()

    async def leave(self, deadline: Deadline) -> None:
        """Remove the member from its cluster. No process may run it afterwards, since it would join again."""
        self.node.set_leaving(True)
        try:
            await self.runtime.membership.joining.leave(deadline)
        except BaseException:
            self.node.set_leaving(False)
            raise
        self.has_left = True
        self.wake()

    def close(self) -> None:
        """Tell the attached processes how the member has ended, and disconnect them."""
        self._jobs.publish(None, is_granted=False)
        for process in list(self.attached):
            process.report()
            process.flush()  # now, since the flush that `report` has scheduled would find the pipe closed
            process.closed()

    def assign_jobs(self) -> None:
        """Follow the node's tenures, and give each to the longest-running process that can run jobs."""
        jobs = self._jobs
        own = self._own
        settings = self.runtime.settings

        # Choose among the processes that still answer (contract H12).
        own.is_willing = jobs.is_willing and not settings.is_guest
        own.is_busy = jobs.is_busy
        present = [own]
        for process in self.attached:
            if process.candidate.silent_s * 1000 <= settings.election_timeout_ms:
                present.append(process.candidate)
        willing = filter(attrgetter("is_willing"), present)
        chosen = min(willing, key=attrgetter("joined_ms"), default=None)
        self.has_jobs = chosen is not None

        # Follow the node's tenure. A member that is about to stop has none (H7).
        before = (self.tenure, self.runner)
        is_stopping = jobs.is_closed or self.successor is not None
        node = None if is_stopping else self.runtime.actor
        tenure = None
        if node is not None:
            tenure = node.update_tenure(has_jobs=chosen is not None)

        # Each token is granted once, to one process (H8). It is spent if another process is now chosen, or if the
        # tenure has expired in the process that had it.
        is_spent = self.runner is not chosen or (chosen is not None and chosen.done >= self._granted)
        if tenure is not None and tenure.token == self._granted and is_spent:
            tenure.end()  # the next process needs a greater token
            tenure = None
        if tenure is not self.tenure:
            self.runner = None

        if (
            tenure is not None
            and chosen is not None
            and self.runner is None
            and self._may_grant(tenure, chosen, present)
        ):
            self.runner = chosen
            self._granted = tenure.token
            chosen.granted = 0 if chosen is own else tenure.token  # this process's `is_busy` is always current
        self.tenure = tenure
        if (tenure, self.runner) != before:
            jobs.publish(tenure, is_granted=self.runner is own)
            self.report()
        if self._steward is not None:
            self._steward.share_token()

        if tenure is None and node is not None and node.leader == settings.name:
            self.node.signals.batch.add(self.assign_jobs)  # it waits for the entry of its next tenure
        else:
            self.node.signals.batch.discard(self.assign_jobs)

    @property
    def can_read_store(self) -> bool:
        node = self.runtime.actor
        return node is not None and self._store is not None and node.applied_index > 0  # it is 0 during a restore

    def read_store(self, query: bytes) -> Any:
        """Query this member's own store, bypassing the code of a subclass."""
        store = self._store
        result = KeyValue.read(store, query) if isinstance(store, KeyValue) else store.read(query)
        return result.value

    @property
    def _store(self) -> Any:
        """The member's store, or a machine that wraps one; otherwise None."""
        node = self.node
        is_wrapper = node.store is None and is_store(node.machine)
        return node.machine if is_wrapper else node.store

    def _look_for_schedules(self) -> None:
        if self._steward is not None or not self.can_read_store:
            return
        _, items, _ = self.read_store(_FIRST_SCHEDULE)
        if items:
            from quorate.member.ticks.steward import Steward

            self._steward = Steward(self, self._core)
            self.node.signals.batch.add(self._steward.share_token)

    def _may_grant(self, tenure: Tenure, chosen: Candidate, present: list[Candidate]) -> bool:
        """Whether the jobs of all other processes have returned, and none is about to start with an earlier token."""
        self._look_for_schedules()
        if self._steward is not None and not self._steward.is_shared(tenure):
            return False  # store the token first, or the jobs would fence off ticks that cannot see it
        is_busy = any(each.is_busy or each.done < each.granted for each in present if each is not chosen)
        return not is_busy and self.runtime.clock.now_ms() >= self._grants_from_ms

    def view(self, candidate: Candidate) -> View:
        """Return the report for one attached process."""
        node = self.node
        runtime = self.runtime
        forwarding = runtime.forwarding
        tenure = self.tenure
        members = dict.fromkeys([forwarding.member, *node.configuration.members, node.leader or forwarding.member])
        routes = {id: (forwarding.route(id), forwarding.is_connected(id), forwarding.address(id)) for id in members}
        return View(
            edition=self.edition,
            successor=self.successor or (),
            pid=self._roster.pid,
            is_guest=runtime.settings.is_guest,
            at_ms=self.readiness.at_ms,
            why_not_ready=self.readiness.why_not_ready,
            is_working=self.runtime.node.is_working,
            failure="" if runtime.failure is None else runtime.why_failed(),
            has_left=self.has_left,
            is_restarting=runtime.is_restarting,
            cluster=node.root,
            replaces=runtime.membership.replaces,
            leader=node.leader,
            encoded_configuration=node.configuration.encode() if node.configuration.members else b"",
            feature_level=node.feature_level,
            routes=routes,
            hello=forwarding.hello(),
            has_state=node.has_state,
            own_queries=node.own_queries,
            has_replayed=node.has_replayed,
            is_removed=node.is_removed,
            yield_reason=node.yield_reason,
            current_ms=node.current_ms if node.applied_index else None,
            checksums=checksums_of(node) if runtime.actor else (),
            tenure=() if tenure is None else (tenure.token, tenure.expires_ms, self.runner is candidate),
            granted=candidate.granted,
            term=node.term,
            leases_ticks=self.leases_ticks,
            parents=self.parents,
            is_paused=node.log.is_paused,
            cleared=node.cluster if node.is_cleared else 0,
            leaderless_s=self._core.links.leaderless_s,
            was_ready=self._core.links.was_ready,
        )


class AttachedProcess(Receiver):
    """The owner's end of the connection to one attached process.

    Messages for the process are collected, and sent together between the node's batches.

    Attributes:
        drained_pid: its process id, once it has been told to stop and has drained.
    """

    def __init__(self, owner: Owner, pipe: Pipe) -> None:
        self.candidate = Candidate()
        self.drained_pid = 0
        self._owner = owner
        self._pipe = pipe
        self._node = owner.node
        self._forwarding = owner.runtime.forwarding
        self._loop = owner.runtime.loop
        self._code = b""  # the fingerprint of its machine; empty until it has said hello
        self._has_owners_edition = False
        self._streams: dict[str, int] = {}  # by member
        self._feed: Feed | None = None
        self._cache_feed: CacheFeed | None = None
        self._outbox: list[Message] = []  # results, which wait for the next `flush`
        self._told: dict[str, Any] = {}  # the fields of the last report
        self._told_index = 0  # the last applied index that it was sent
        self._awaited_index = 0  # covers every command that it has had answered
        self._is_report_due = False
        self._is_flush_due = False
        self._is_closed = False
        self._more = Alarm(FEED_PAUSE_S, self.flush, self._loop)
        sessions = self._node.session_machine
        typed = None if sessions is None else sessions.typed
        schema: bytes | bool = False  # unless there is one against which the process can check its class
        if typed is not None and self._node.has_replayed:
            schema = typed.saved_schema()
        pipe.open(self)
        pipe.send(("welcome", VERSION, self._forwarding.member, schema))

    def on_hello(self, edition: Sequence[Any], joined_ms: int) -> None:
        theirs = Edition(*edition)
        self._code = theirs.code
        self._has_owners_edition = theirs.matches(self._owner.edition)
        self.candidate.joined_ms = joined_ms
        self._owner.check()  # the process's start waits for its first report

    def on_claim(self, edition: Sequence[Any]) -> None:
        self._owner.hand_over(Edition(*edition))

    def on_parent(self, parent: int) -> None:
        self.candidate.parent = parent

    def on_drained(self, pid: int) -> None:
        self.drained_pid = pid

    def on_queues(self, names: Sequence[str]) -> None:
        if self._has_owners_edition:  # another release may be unable to decode the jobs
            self.candidate.queues = frozenset(names)

    def on_jobs(self, is_willing: bool, is_busy: bool, done: int) -> None:
        candidate = self.candidate
        has_owners_code = self._code == self._owner.edition.code  # during a deploy, only one version runs jobs
        candidate.is_willing = is_willing and has_owners_code
        candidate.is_busy = is_busy
        candidate.done = done
        candidate.silent_s = 0.0
        self._owner.assign_jobs()

    def on_follow(self, index: int | None, min_index: int = 0) -> None:
        """Send the process's copy the entries after this index, or stop if it is None; see `Feed.follow`."""
        if index is None:
            self._end_feed()
        else:
            self._feed = self._feed or Feed(self._node, self._flush_soon)
            self._feed.follow(index, min_index)
        self._flush_soon()

    def on_restored(self, number: int) -> None:
        if self._feed is not None:
            self._feed.on_restored(number)
            self._flush_soon()

    def on_throttle(self, is_throttled: bool) -> None:
        if self._feed is not None:
            self._feed.is_throttled = is_throttled
            self._flush_soon()

    def on_cache_wanted(self) -> None:
        host = self._owner.want_cache()
        if host is not None and self._cache_feed is None:
            self._cache_feed = host.new_feed(self._flush_if_reading)
            self._flush_soon()

    def on_calls(self, member: str, stream: int, frame: bytes) -> None:
        """Relay a frame of requests, unread: the session in it is the attached process's own."""
        forwarding = self._forwarding
        if forwarding.is_closed:
            return
        if member == forwarding.member:
            forwarding.port.serve(f"{member} {stream}", member, frame, partial(self._answer, stream))
            return
        last_stream = self._streams.get(member)
        if last_stream != stream:
            # The process has a new connection to that member, so nothing awaits the answers of its last one.
            if last_stream is not None:
                forwarding.relayed.pop(last_stream, None)
            self._streams[member] = stream
            forwarding.relayed[stream] = self._relay
        was_sent = forwarding.transport.send_call(CALLS, member, stream, 0, frame)
        if not was_sent:
            self.report()  # which has the current routes

    def on_leave(self, timeout_s: float) -> None:
        async def leave() -> None:
            try:
                await self._owner.leave(Deadline(timeout_s))
                self._pipe.send(("left", None))
            except RaftError as error:
                self._pipe.send(("left", of_error(0, error)))

        self._loop.spawn(leave)

    def on_scrape(self) -> None:
        async def scrape() -> None:
            self._pipe.send(("metrics", self._owner.metrics()))

        self._loop.spawn(scrape)

    def drained(self) -> None:
        self.flush()

    def closed(self) -> None:
        self._is_closed = True
        self._pipe.close()
        self._more.cancel()
        self._end_feed()  # its entries would otherwise wait for the garbage collector
        if self._cache_feed is not None:
            self._cache_feed.close()
        self._node.signals.batch.discard(self._after_batch)
        for stream in self._streams.values():
            self._forwarding.relayed.pop(stream, None)
        self._owner.attached.remove(self)
        self._owner.assign_jobs()  # it may have been the runner, or the one that the next runner waits for

    def report(self) -> None:
        """Send a report with the next `flush`."""
        self._is_report_due = bool(self._code)  # once it has said hello
        self._flush_soon()

    def flush(self) -> None:
        """Send all that is pending, in this order: the copies' news, the applied index, the report, and results.

        The later messages may depend on the earlier ones.
        """
        self._is_flush_due = False
        if self._is_closed:
            return
        is_reading = not self._pipe.backlog_bytes
        index = self._node.applied_index
        messages: list[Message] = []
        if is_reading:
            messages += self._from_feed() + self._from_cache_feed()
        # Results go even to a process that is not reading. The index must precede them, or it might read its copy
        # without a write that has returned (contract H4).
        if index > self._told_index and (is_reading or self._outbox):
            self._told_index = index
            messages.append(("applied", index))
        if self._is_report_due and is_reading:
            report = self._next_report()
            messages.append(report)
        messages += self._outbox
        self._outbox = []
        if messages:
            self._pipe.send(*messages)
        # Listening costs every batch a call, so do it only while the process waits for entries.
        is_waiting = is_reading and (self._feed is not None or self._awaited_index > index)
        if is_waiting or (self._feed is not None and self._feed.is_holding):
            self._node.signals.batch.add(self._after_batch)
        else:
            self._node.signals.batch.discard(self._after_batch)

    def _next_report(self) -> Message:
        """Return a report with the fields that have changed since the last one."""
        told = self._told
        fields = vars(self._owner.view(self.candidate))
        changes = {name: value for name, value in fields.items() if name not in told or told[name] != value}
        self._told = fields
        self._is_report_due = False
        return "view", changes

    def _end_feed(self) -> None:
        if self._feed is not None:
            self._feed.cancel()
            self._feed = None

    def _from_feed(self) -> list[Message]:
        if self._feed is None or self._owner.runtime.failure is not None:
            return []
        message = self._feed.next_message()
        if message is None:
            return []
        is_up_to_date = False
        if message[0] == "entries":
            _, rows = message
            _, last_index, *_ = rows[-1]
            is_up_to_date = last_index >= self._node.applied_index
        if not is_up_to_date:
            self._more.set()  # no batch may come to continue the feed
        return [message]

    def _from_cache_feed(self) -> list[Message]:
        if self._cache_feed is None or self._owner.runtime.failure is not None:
            return []
        messages = self._cache_feed.next_messages()
        if self._cache_feed.is_behind:
            self._more.set()
        return messages

    def _flush_if_reading(self) -> None:
        if not self._pipe.backlog_bytes:  # otherwise `drained` will
            self._flush_soon()

    def _after_batch(self) -> None:
        if self._feed is not None and self._feed.is_holding:
            self._feed.hold()
        if self._node.applied_index > self._told_index:
            self._flush_soon()

    def _flush_soon(self) -> None:
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self.flush)

    def _answer(self, stream: int, _: object, frame: bytes) -> str:
        """Take a frame of results from this member's client port, in place of a client's socket."""
        if self._is_closed:
            return GONE
        if self._pipe.backlog_bytes > self._forwarding.frame_bytes:
            return FULL
        part = Part(stream, self._node.commit_index, 0, len(frame), frame)
        self._relay(self._forwarding.member, part)
        return SENT

    def _relay(self, member: str, part: Part) -> None:
        if self._pipe.backlog_bytes < MAX_BACKLOG_BYTES:  # otherwise the process times out, as for a lost frame
            self._awaited_index = max(self._awaited_index, part.commit_index)
            self._outbox.append(("results", member, part))
            self._flush_soon()
