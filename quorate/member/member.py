"""The embedded member for threads and gevent."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Self, TypeVar, overload

from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime import background
from quorate.actors.runtime.loop import run
from quorate.client.admin import ClusterAdmin
from quorate.client.core import EndpointStatus
from quorate.client.store.calls import KeyValueCalls
from quorate.system import clocks

from .base import BaseMember, M, M_co, checked_timeout
from .changes import ThreadChanges
from .dispatch import MemberDispatcher
from .leadership import Jobs, Lead

if TYPE_CHECKING:
    from prometheus_client import CollectorRegistry

    from quorate.client.pipeline import Pipeline

_Job = TypeVar("_Job", bound=Callable[[Lead], object])


class Member(BaseMember[M_co], KeyValueCalls):
    """A member of a cluster that runs inside this program, for threads and gevent.

        peers = "n1=10.0.0.1:7101,n2=10.0.0.2:7101,n3=10.0.0.3:7101"
        with Member(Flags, name="n1", peers=peers, data_dir="data", secret=secret) as member:
            member.calls.set("dark", True)

    Creating a member only validates its settings, so a module may do that before a server forks. The member starts when
    you enter the `with` block or call `start`, and runs on a background thread. It has the key-value calls of `Client`,
    and every recipe accepts it as its client. Any thread may use it.

    Processes that have the same name and directory share one member, as do forked children. One of them runs it, and
    another takes over when that one exits.

    Two settings change what kind of member this is. `dev=True` gives a cluster of one for development, and needs no
    other setting. `guest=True` makes this process a guest, which uses the cluster without running a member, and
    connects at its first use.

    Calls raise `MemberNotStarted` before the start, `MemberClosed` after `close`, and `MemberFailed` once the member's
    disk or state machine has failed.

    Args:
        machine: the state machine's class, the same on all members; None for the key-value store alone.
        wait_ready: whether `start` waits until the member is `ready`, which takes a majority of the members.
        start_timeout: how many seconds `start` waits for that; None for no limit. Time spent on loading a large state
            does not count, up to five times this timeout.
        registry: a `prometheus_client` registry in which to publish the member's metrics while it runs.
        settings: the options of `quorate serve` as keywords, such as `name`, `peers` and `data_dir`. Those that are
            omitted come from `QUORATE_` environment variables, then from the TOML file that `config` names. Unlike a
            daemon, a member listens at its own address in `peers`, has no client or HTTP port unless `client_listen` or
            `http` is set, and has an election timeout of 2 seconds.

    Raises:
        InvalidConfig: a setting is unknown, missing or invalid.
    """

    _changes: ThreadChanges
    _jobs: Jobs

    @overload
    def __init__(
        self: Member[M],
        machine: type[M],
        *,
        wait_ready: bool = True,
        start_timeout: float | None = 60.0,
        registry: CollectorRegistry | None = None,
        **settings: Any,
    ) -> None: ...

    @overload
    def __init__(
        self: Member[Any],
        machine: Callable[[], Any] | None = None,
        *,
        wait_ready: bool = True,
        start_timeout: float | None = 60.0,
        registry: CollectorRegistry | None = None,
        **settings: Any,
    ) -> None: ...

    def __init__(
        self,
        machine: Callable[[], Any] | None = None,
        *,
        wait_ready: bool = True,
        start_timeout: float | None = 60.0,
        registry: CollectorRegistry | None = None,
        **settings: Any,
    ) -> None:
        BaseMember.__init__(
            self,
            machine,
            wait_ready=wait_ready,
            start_timeout=start_timeout,
            registry=registry,
            settings=settings,
            new_jobs=Jobs,
            changes=ThreadChanges(),
        )
        self._dispatcher = MemberDispatcher(self._lifecycle)
        KeyValueCalls.__init__(self, self._dispatcher)

    @cached_property
    def calls(self) -> M_co:
        """The machine's commands and queries, as methods: `member.calls.set("dark", True)`.

        Only a member whose machine is a subclass of `Machine` has this attribute. To run a query on this member's own
        copy of the state, without the network, use `local`.
        """
        calls: M_co = self._typed_machine().on(self)
        return calls

    @cached_property
    def cluster(self) -> ClusterAdmin:
        """Administration: membership, leadership and backups."""
        return ClusterAdmin(self._dispatcher)

    def pipeline(self) -> Pipeline:
        """Return a pipeline, which sends requests without waiting for each response. See `Client.pipeline`."""
        from quorate.client.pipeline import Pipeline  # few programs use one

        return Pipeline(self, self._dispatcher)

    def status(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointStatus]:
        """Return the status of this member, or with `cluster=True` of every member. See `Client.status`."""
        return run(self._status(timeout, cluster))

    def while_leader(self, job: _Job) -> _Job:
        """Decorate a function to run in its own thread whenever this member becomes the leader.

            @member.while_leader
            def sweep(lead):
                while not lead.lost.wait(60):
                    member.calls.expire(token=lead.token)

        The job gets a `Lead`, and must return once `lead.lost` is set. If it raises an exception, that is logged, and
        the job is restarted after a pause.

        A leader may be paused or cut off while another is elected. So jobs on two members can overlap, and the calls of
        the former leader's job still commit. To be safe, pass `lead.token` with each write, and have the receiver
        reject a token below the highest that it has seen.

        Args:
            job: a function that takes a `Lead`.

        Raises:
            InvalidConfig: the job is an `async def` function, or does not take one argument.
        """
        self._lifecycle.current()  # a forked child attaches first
        self._jobs.add(job)
        return job

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> None:
        """Start the member, as a `with` block does. If this fails, the member is closed again.

        Unless `wait_ready` is False, this waits until the member is `ready`. It returns at once in a guest, which
        connects at its first use, and in uWSGI's master, whose workers each start the member after the fork.

        Raises:
            MemberNotReady: the member was not ready within `start_timeout`. The message says why.
            DirectoryInUse: a daemon, a member with another name, or another member of this process has the directory.
            CannotListen: a port is in use, its address is not this machine's, or its name did not resolve in time.
            InsecureBind: other machines could reach a port, and nothing is encrypted.
            VolumeUnusable: the data directory cannot be written. The message says how much space it needs.
            StorageError: the data directory is damaged, or belongs to another member.
            AlreadyRunning: the member has been started and not closed.
        """
        with self._lifecycle.starting():
            if self._must_defer:
                self._defer()
                return
            self._lifecycle.read_machine()
            began_s = clocks.monotonic_s()
            if not self._lifecycle.settings.listen.is_literal:
                background.call(partial(self._lifecycle.wait_for_name, self._start_timeout))
            try:
                if not self._lifecycle.is_open:  # a forked child may have attached by itself
                    # Ctrl-C must not stop this halfway: `close` would not find what it has opened.
                    background.call(self._lifecycle.start, must_finish=True)
                    self._start_threads()
                background.call(partial(self._finish_start, began_s))
            except BaseException:
                self.close()
                raise

    def wait_until_ready(self, timeout: float | None = None) -> None:
        """Wait until the member is `ready`, for example after a start with `wait_ready=False`.

        Args:
            timeout: the seconds to wait; None for no limit.

        Raises:
            MemberNotReady: the member was not ready in time. The message says why.
        """
        self._lifecycle.running()  # a forked child attaches first
        background.call(partial(self._lifecycle.wait_ready, checked_timeout("timeout", timeout)))

    def leave(self, timeout: float = 10.0) -> None:
        """Remove this member from its cluster, then close it. Call this before a replica goes away for good.

        The data directory is kept. By default, the member joins again at its next start.

        Args:
            timeout: the seconds to wait for the leader to confirm the removal.

        Raises:
            LastVoter, WitnessMajority, InvalidChange: the cluster could not continue without this member, or the member
                has not joined one. The member keeps running.
            OutcomeUnknown: no leader confirmed the removal in time. The member still runs, so you can try again.
            UsageError: this process is a guest, which has no membership to give up.
        """
        self._lifecycle.running()  # a forked child attaches first
        try:
            run(self._pause_work())
            background.call(partial(self._lifecycle.leave, Deadline(timeout)))
        except BaseException:
            self._resume_work()
            raise
        self.close()

    def close(self) -> None:
        """Finish or stop all jobs, hand over leadership, sync the data, and release the ports and the directory.

        Writes in flight raise `OutcomeUnknown`. Any thread may call this, more than once. Other processes that share
        the member carry on. A closed member can be started again.
        """
        self._lifecycle.cancel_start()
        if not self._lifecycle.is_open:
            return
        with ExitStack() as steps:  # in reverse order, and even if the wait for the jobs is interrupted
            steps.callback(self._lifecycle.stop)
            steps.callback(self._dispatcher.close)  # after the jobs and the callbacks, which may still make calls
            steps.callback(self._changes.stop)
            steps.callback(lambda: run(self._dispatcher.drain_workers()))
            self._dispatcher.stop_workers()
            self._jobs.stop()

    def _start_threads(self) -> None:
        self._changes.start()
        self._dispatcher.start_workers()  # first, since a leader-only job may call `take`
        self._jobs.start()

    def _on_first_use(self) -> None:
        self._start_threads()
