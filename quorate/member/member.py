"""The embedded member for threads and gevent."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Self, TypeVar, cast, overload

import gevent

from actors.runtime import background
from actors.runtime.loop import run
from quorate.client.admin import ClusterAdmin
from quorate.client.client_core import EndpointStatus
from quorate.client.kv_calls import KeyValueCalls
from quorate.client.pipeline import Pipeline

from .base import BaseMember, M, M_co, checked_timeout
from .changes import ThreadChanges
from .dispatch import MemberDispatcher, member_dispatcher
from .leadership import Jobs, Lead
from .pipeline import MemberPipeline

if TYPE_CHECKING:
    from prometheus_client import CollectorRegistry

_Job = TypeVar("_Job", bound=Callable[[Lead], object])


class Member(BaseMember[M_co], KeyValueCalls):
    """A member of a cluster that runs inside this program, for threads and gevent.

        peers = "n1=10.0.0.1:7101,n2=10.0.0.2:7101,n3=10.0.0.3:7101"
        with Member(Flags, name="n1", peers=peers, data_dir="data", secret=secret) as member:
            member.calls.set("dark", True)

    Creating a member only validates its settings, so a module may do that before a server forks. The member starts when
    it is entered, and runs on a background thread. It has the key-value calls of `Client`, and every recipe accepts it
    as its client. Any thread may use it.

    Calls raise `MemberNotStarted` before the start and in a forked child, `MemberClosed` after `close`, and
    `MemberFailed` once the member's disk or state machine has failed.

    Args:
        machine: the state machine's class, the same on all members; None for the key-value store alone.
        wait_ready: whether starting waits until the member is `ready`, which takes a majority of the members.
        start_timeout: how long starting waits for that, in seconds; None for no limit.
        registry: a `prometheus_client` registry in which to publish the member's metrics while it runs.
        settings: the options of `quorate serve`, such as `name`, `peers` and `data_dir`. Those that are omitted come
            from `QUORATE_` variables, then from the TOML file that `config` names. Unlike a daemon, a member listens at
            its own address in `peers`, has no client or HTTP port unless `client_listen` or `http` is set, and has an
            election timeout of 2 seconds.

    Raises:
        InvalidConfig: a setting is unknown, missing or invalid.
    """

    _changes: ThreadChanges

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
        BaseMember.__init__(self, machine, wait_ready, start_timeout, registry, settings)
        KeyValueCalls.__init__(self, self._gate)
        self._changes = ThreadChanges(self._lifecycle)
        self._jobs: Jobs = Jobs(self._lifecycle.settings)

    @cached_property
    def calls(self) -> M_co:
        """The machine's commands and queries, as methods: `member.calls.set("dark", True)`."""
        calls: M_co = self._typed_machine().on(self)
        return calls

    @cached_property
    def cluster(self) -> ClusterAdmin:
        """Administration: membership, leadership and backups."""
        return ClusterAdmin(self._gate)

    def pipeline(self) -> Pipeline:
        """Return a pipeline, which sends requests without waiting for each response. See `Client.pipeline`."""
        return MemberPipeline(self, cast(MemberDispatcher, self._gate.started()))

    def status(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointStatus]:
        """Return the status of this member, or with `cluster=True` of every member. See `Client.status`."""
        return run(self._status(timeout, cluster))

    def while_leader(self, job: _Job) -> _Job:
        """Decorate a function to run in its own thread whenever this member becomes the leader.

            @member.while_leader
            def sweep(lead):
                while not lead.lost.wait(60):
                    member.calls.expire(token=lead.token)

        The job gets a `Lead`, and must return once `lead.lost` is set. If it raises, it is logged and restarted. Jobs
        on two members can overlap, and a deposed job's calls still commit: only checking `lead.token` protects you.

        Raises:
            InvalidConfig: the job is an `async def` function, or does not take one argument.
        """
        self._jobs.add(job)
        return job

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> None:
        """Start the member, as entering it does. If this fails, the member is closed again.

        Raises:
            MemberNotReady: the member was not ready within `start_timeout`. The message says why.
            DirectoryInUse: another process runs a member on the data directory.
            CannotListen: a port is in use, its address is not this machine's, or its name did not resolve in time.
            InsecureBind: other machines could reach a port, and nothing is encrypted.
            VolumeUnusable: the data directory cannot be written. The message says how much space it needs.
            StorageError: the data directory is damaged, or belongs to another member.
            AlreadyRunning: the member has been started and not closed.
        """
        with self._lifecycle.starting():
            self._gate.inner = None
            began_s = time.monotonic()
            if not self._lifecycle.settings.listen.is_literal:
                background.call(partial(self._lifecycle.wait_for_name, self._start_timeout))
            try:
                _call_to_the_end(self._launch)
                runtime = self._lifecycle.running()
                self._gate.inner = member_dispatcher(runtime, self._machine)
                self._changes.start()
                self._jobs.start()
                if self._waits_for_ready:
                    background.call(partial(self._lifecycle.wait_ready, self._start_timeout, began_s))
            except BaseException:
                self.close()
                raise

    def wait_until_ready(self, timeout: float | None = None) -> None:
        """Wait until the member is `ready`; raise `MemberNotReady` after `timeout` seconds."""
        self._lifecycle.running()
        background.call(partial(self._lifecycle.wait_ready, checked_timeout("timeout", timeout)))

    def close(self) -> None:
        """Stop the leader-only jobs, hand over leadership, sync the data, and release the ports and the directory.

        Writes in flight raise `OutcomeUnknown`. Any thread may call this, more than once. In a forked child it does
        nothing. A closed member can be started again.
        """
        self._lifecycle.cancel_start()
        if not self._lifecycle.is_open:
            return
        with ExitStack() as steps:  # in reverse order, and even if the wait for the jobs is interrupted
            steps.callback(self._lifecycle.stop)
            steps.callback(self._gate.close)
            steps.callback(self._changes.stop)
            self._jobs.stop()


def _call_to_the_end(function: Callable[[], object]) -> None:
    """Like `background.call`, but an interrupted caller waits for the function, so that it can undo its work."""
    greenlets: list[Any] = []
    errors: list[BaseException] = []

    def work() -> None:
        try:
            function()
        except BaseException as error:  # gevent would print it
            errors.append(error)

    def begin() -> None:
        greenlets.append(gevent.spawn(work))
        gevent.joinall(greenlets)

    try:
        background.call(begin)
    except BaseException:
        background.call(lambda: gevent.joinall(greenlets))
        raise
    if errors:
        raise errors.pop()
