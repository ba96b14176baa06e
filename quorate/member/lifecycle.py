"""Runs a `MemberRuntime` on the background thread, and tells the host's threads what state it is in."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import gevent
from gevent.event import Event

from actors.client.deadline import Deadline
from actors.errors import AlreadyRunning
from actors.log import logger
from actors.runtime import background
from actors.runtime.affinity import this_process
from actors.runtime.loop import run
from actors.runtime.native_threads import new_lock
from actors.storage.real_disk import DirectoryInUse
from quorate.daemon.member import READY_POLL_S, MemberRuntime
from quorate.daemon.settings import Settings
from raft.errors import QuorateError
from transport_zmq.errors import CannotListen
from transport_zmq.sockets.address import resolve

from .errors import MemberClosed, MemberFailed, MemberNotReady, MemberNotStarted
from .joining import Joining, ProgressFile
from .listening import explain_listen_error, warn_if_only_loopback
from .settings import in_python_terms

IDLE_POLL_S = 1.0  # how often a ready member checks that it still is; each check costs as much as a heartbeat
RESOLVE_POLL_S = 0.25
FLUSH_S = 5.0  # how long `stop` waits for the disk, on top of `stop_timeout_ms`

_IN_USE = (
    "{} is in use by another member. Only one process can run a member, so start a single worker, or see "
    '"Several workers as clients of one member" in docs/member.md'
)


class Lifecycle:
    """Starts, monitors and stops one member. After `stop` it can start again.

    `wait_for_name`, `start` and `wait_ready` run on the background thread. Any thread may use the rest.

    Attributes:
        runtime: the member's parts since the last `start`; None before the first.
        on_start: called on the background thread with each new runtime, before other threads can see it.
    """

    def __init__(self, settings: Settings, registry: Any = None) -> None:
        self.settings = settings
        self.runtime: MemberRuntime | None = None
        self.on_start: list[Callable[[MemberRuntime], None]] = []
        self._registry = registry
        self._process: object = None  # the process that started the member
        self._is_open = False  # from `start` to `stop`, even if the node fails in between
        self._is_cancelled = False  # since `starting`
        self._starting = new_lock()
        self._over: Event | None = None
        self._joining: Joining
        self._monitor: Any = None  # the greenlet that runs `_run`
        self._readiness = (-math.inf, "")  # when it was last checked, and why the member was not ready

    def running(self) -> MemberRuntime:
        """Return the runtime; raise `MemberNotStarted`, `MemberClosed` or `MemberFailed` unless it is running here."""
        runtime = self.runtime
        if runtime is None or self._process is not this_process():
            raise MemberNotStarted(self.settings.name, is_forked=runtime is not None)
        if runtime.failure is not None:
            raise MemberFailed.of(runtime)
        if not self._is_open:
            raise MemberClosed(self.settings.name)
        return runtime

    @property
    def is_open(self) -> bool:
        """Whether this process has started the member and not stopped it yet."""
        return self._is_open and self._process is this_process()

    @property
    def failure(self) -> MemberFailed | None:
        runtime = self.runtime
        return None if runtime is None or runtime.failure is None else MemberFailed.of(runtime)

    def why_not_ready(self) -> str:
        """Return why the member is not ready, or "". Never waits for the background thread."""
        try:
            actor = self.running().actor
        except QuorateError as error:
            return str(error)
        checked_s, reason = self._readiness
        if time.monotonic() - checked_s > IDLE_POLL_S + 2 * self.settings.election_timeout_ms / 1000:
            return "its thread has not run for two election timeouts"
        if not reason and (actor is None or actor.leader is None):  # too urgent to wait for the next check
            return "no leader is known"
        return reason

    @contextmanager
    def starting(self) -> Iterator[None]:
        """Reserve the right to call `start`; raise `AlreadyRunning` if the member is starting, running or stopping."""
        is_in_use = self._process is this_process() and (self._is_open or bool(self._monitor))
        if is_in_use or not self._starting.acquire(blocking=False):
            name = self.settings.name
            raise AlreadyRunning.received(f"member {name} has already been started; close it first", {"node": name})
        self._is_cancelled = False
        try:
            yield
        finally:
            self._starting.release()

    def wait_for_name(self, timeout_s: float | None) -> None:
        """Wait until the member's host name resolves, as a new pod's does after a moment; else raise `CannotListen`."""
        own, began_s = self.settings.listen, time.monotonic()
        if resolve(own.host):
            return
        logger.warning("member {} waits for its name {} to resolve; check it for a typo", self.settings.name, own.host)
        while timeout_s is None or time.monotonic() + RESOLVE_POLL_S < began_s + timeout_s:
            gevent.sleep(RESOLVE_POLL_S)
            is_resolved = resolve(own.host)
            if self._is_cancelled:
                raise MemberClosed(self.settings.name)
            if is_resolved:
                return
        raise CannotListen.on_name(str(own), own.host)

    def cancel_start(self) -> None:
        """Make `wait_for_name` raise `MemberClosed`."""
        self._is_cancelled = True

    def start(self) -> None:
        """Open the directory and the ports, and start the node."""
        over = Event()
        runtime = self._launch(lambda error: over.set())
        for attach in self.on_start:
            attach(runtime)
        self._joining = Joining(runtime, ProgressFile(self.settings.data_dir))
        self._check(runtime)
        self._process, self._is_open, self._over, self.runtime = this_process(), True, over, runtime
        self._monitor = gevent.spawn(self._run, runtime, over)

    def wait_ready(self, timeout_s: float | None, began_s: float | None = None) -> None:
        """Wait until the member is ready; raise `MemberNotReady` on timeout, and otherwise as `running` does."""
        deadline = None if timeout_s is None else Deadline(timeout_s, began_s)
        while reason := self._check(self.running()):
            if deadline is not None and not deadline.left_s:
                raise MemberNotReady(self.settings.name, deadline.timeout_s, reason)
            gevent.sleep(READY_POLL_S)

    def stop(self) -> None:
        """Hand over leadership, stop the node and release everything. Idempotent; does nothing in a forked child."""
        if self._process is not this_process():
            return
        self._is_open = False
        timeout_s = self.settings.stop_timeout_ms / 1000 + FLUSH_S
        try:
            background.call(self._stop, timeout_s)
        except background.Late:
            logger.error(
                "member {} did not stop within {:g} s; check its disk and its state machine",
                self.settings.name,
                timeout_s,
            )

    def _stop(self) -> None:
        assert self._over is not None
        self._over.set()
        self._monitor.join()

    def _launch(self, on_down: Callable[[BaseException | None], None]) -> MemberRuntime:
        warn_if_only_loopback(self.settings)
        try:
            with in_python_terms():
                return MemberRuntime.launch(self.settings, on_down, has_metrics=self._registry is not None)
        except DirectoryInUse as error:
            raise DirectoryInUse.received(_IN_USE.format(error.directory), vars(error)) from None
        except CannotListen as error:
            raise explain_listen_error(error, self.settings) from None

    def _run(self, runtime: MemberRuntime, over: Event) -> None:
        """Keep the readiness current until the member is stopped or fails, then shut it down."""
        with ExitStack() as stack:
            stack.callback(runtime.close)  # also after a failure: closed ports make the others fail over at once
            stack.callback(gevent.spawn(lambda: run(self._joining.run())).kill)
            runtime.watch_loop()
            if self._registry is not None:
                from .metrics import published  # imports prometheus_client

                stack.enter_context(published(self._registry, runtime))
            while not over.wait(READY_POLL_S if self._check(runtime) else IDLE_POLL_S):
                pass
            runtime.shut_down()
        if runtime.failure is not None:
            logger.error("{}", MemberFailed.of(runtime))

    def _check(self, runtime: MemberRuntime) -> str:
        reason = runtime.state.why_not_ready()
        if self._joining.problem and runtime.actor is not None and not runtime.actor.is_removed:
            reason = self._joining.problem
        self._readiness = (time.monotonic(), reason)
        return reason
