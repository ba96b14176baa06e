"""`quorate lock`: run a command while holding a lock."""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from typing import NoReturn

import click
import gevent
import gevent.select

from quorate.actors.errors import Unavailable
from quorate.cli.options import NumberRange
from quorate.client.client import Client
from quorate.client.store.lease_keepalive import now_s
from quorate.raft.errors import OutcomeUnknown, RaftError
from quorate.recipes.callers import this_thread
from quorate.recipes.errors import NotHeld
from quorate.recipes.lock import Lock
from quorate.recipes.wait_queue import TTL_S
from quorate.system.jobs import Job, Outcome, exit_with
from quorate.system.signals import Signals

from .asking import UNAVAILABLE, as_line, as_typed, asks, fail
from .jobs import WithTrailingCommand, require_executable, run_job

NOT_ACQUIRED = 75  # EX_TEMPFAIL; few programs use this code or the next
LOST = 76

POLL_S = 0.1
MAX_NAME_BYTES = 1000
MAX_SECONDS = 365 * 24 * 3600
MAX_GRACE_S = 5.0
GRACE_FRACTION = 0.2  # of the TTL: the time between SIGTERM and SIGKILL
MARGIN_FRACTION = 0.05  # of the TTL: the time for SIGKILL to take effect while the lease is certain to be alive


class NotAcquired(Exception):
    """The lock did not become free in time."""


class LockLost(Exception):
    """The lock was lost before the command finished."""


@click.command("lock", cls=WithTrailingCommand)
@click.argument("name")
@click.argument("argv", nargs=-1, required=True, metavar="-- COMMAND [ARG]...")
@click.option("--try", "is_try", is_flag=True, help="Do not wait if the lock is held; the same as --wait 0.")
@click.option(
    "--wait",
    type=NumberRange(0, MAX_SECONDS),
    metavar="SECONDS",
    help="Wait at most this long for the lock.  [default: no limit]",
)
@click.option(
    "--ttl",
    type=NumberRange(1, MAX_SECONDS),
    default=TTL_S,
    show_default=True,
    metavar="SECONDS",
    help="The lock is freed this long after its holder dies. A longer TTL survives longer outages.",
)
@asks
def command(
    client: Client,
    timeout: float,
    as_json: bool,
    name: str,
    argv: tuple[str, ...],
    is_try: bool,
    wait: float | None,
    ttl: float,
) -> None:
    """Run COMMAND while holding the lock NAME.

    COMMAND runs without a shell, in its own process group, and finds the fencing token in QUORATE_LOCK_TOKEN and the
    lock's key in QUORATE_LOCK_KEY. Signals are forwarded to the group. The lock is released once the group is gone;
    processes that COMMAND leaves running are terminated.

    If the lock is lost, or this process is killed or stays stopped, the group gets SIGTERM and then SIGKILL, before
    the lease can expire. --timeout applies to reaching the cluster and to releasing the lock.

    SIGKILL follows SIGTERM after a grace period: a fifth of --ttl, at most 5 seconds. In an outage, it comes a tenth
    of --ttl before the lease can expire. Processes left running get one grace period before SIGTERM. If somebody
    breaks the lock, the next holder may start before COMMAND has ended.

    The forwarded signals are HUP, INT, QUIT, TERM, USR1 and USR2. COMMAND can read the terminal, and Ctrl-Z works.
    Windows has only Ctrl-C: where the group would get SIGTERM, it is killed.

    \b
      quorate lock nightly -- ./backup.sh
      quorate lock --try nightly -- sh -c 'echo "$QUORATE_LOCK_TOKEN"'

    \b
    Exit codes are those of COMMAND, and:
      2      usage error
      3      no answer in time; COMMAND did not run
      5      refused; COMMAND did not run
      75     not acquired within --try or --wait; COMMAND did not run
      76     the lock was lost; COMMAND may have done part of its work
      126    COMMAND cannot be executed
      127    COMMAND was not found
      128+N  signal N killed COMMAND, or interrupted the wait
    """
    if is_try and wait is not None:
        raise click.UsageError("give only one of --try and --wait")
    key = as_typed(name)
    if not 1 <= len(key) <= MAX_NAME_BYTES:
        raise click.UsageError(f"NAME is {len(key)} bytes; it must be 1 to {MAX_NAME_BYTES} bytes")
    require_executable(argv[0], as_json)
    client.range(key, limit=1, timeout=timeout)  # with a wrong endpoint, `acquire` would wait forever

    lock = _CommandLock(client, key, ttl)
    with Signals() as signals:
        try:
            is_acquired = lock.acquire_unless_signaled(0.0 if is_try else wait, signals, timeout)
        except (Unavailable, OutcomeUnknown) as error:
            fail(error, as_json, UNAVAILABLE)  # whatever became of the request, the command did not run
        if not is_acquired:
            if signals.caught:
                exit_with(-signals.caught[0])
            problem = f"the lock {as_line(key)} was not acquired in time; try again later, or use a longer --wait"
            fail(NotAcquired(problem), as_json, NOT_ACQUIRED)
        outcome = lock.run_and_release(argv, signals, timeout, as_json)
        exit_with(outcome.returncode, outcome.had_terminal)


class _CommandLock(Lock):
    """A lock that is held for the duration of one command."""

    def __init__(self, client: Client, name: bytes, ttl: float) -> None:
        super().__init__(client, name, ttl=ttl, owner=as_typed(f"{socket.gethostname()}:{os.getpid()}"))
        self._ttl = ttl
        self._is_broken = False

    def acquire_unless_signaled(self, wait: float | None, signals: Signals, timeout: float) -> bool:
        """Like `acquire`, but a signal makes it leave the queue and return False."""
        waiter = gevent.spawn(self._acquire_or_error, wait, timeout)
        lease = None
        while not waiter.ready() and not signals.caught:
            waiter.join(POLL_S)
            with suppress(NotHeld):
                lease = self._queue.keepalive.lease
        result: bool | Exception = False if signals.caught else waiter.get()
        if isinstance(result, Exception):
            raise result
        if not result:
            waiter.kill()
            if lease is not None:
                # An entry that is left behind blocks the queue for a TTL, and `acquire` may not wait for its removal.
                with suppress(RaftError):
                    self._client.revoke(lease.id, timeout)
        return result

    def run_and_release(self, argv: tuple[str, ...], signals: Signals, timeout: float, as_json: bool) -> Outcome:
        """Run a command and release the lock. Exit if the lock is lost."""
        variables = {"QUORATE_LOCK_TOKEN": b"%d" % self.token, "QUORATE_LOCK_KEY": self._queue.key}
        grace_s = min(GRACE_FRACTION * self._ttl, MAX_GRACE_S)
        outcome = None
        try:
            job = Job(argv, variables, signals, deadline=self._deadline, grace_s=grace_s)
            outcome = run_job(job, as_json, gevent.select.select)  # the lease is renewed while this waits
            if self._deadline() is None:
                self._exit_lost("its key was deleted or overwritten, or its lease was revoked", as_json)
            if outcome.missed_deadline:  # not `lost`: the lease may have run out after the group was gone
                self._exit_lost("its lease was not renewed in time; check the cluster, or use a longer --ttl", as_json)
            return outcome
        finally:
            if outcome is None or not outcome.has_survivors:
                self.release(timeout)

    def _acquire_or_error(self, wait: float | None, timeout: float) -> bool | Exception:
        try:
            if not self._client.run_here(self._queue.wait(self._owner, wait, this_thread(), timeout)):
                return False
        except Exception as error:  # gevent would print it
            return error
        # After an outage the lease may be nearly over. Wait for a renewal, rather than start a doomed command.
        while not self.lost and self._queue.keepalive.until_s - now_s() < self._ttl / 2:
            gevent.sleep(POLL_S)
        return True

    def _deadline(self) -> float | None:
        """Return the time at which the command must be dead; None once somebody has broken the lock."""
        until_s = self._queue.keepalive.until_s
        self._is_broken |= self.lost and now_s() < until_s
        return None if self._is_broken else until_s - MARGIN_FRACTION * self._ttl

    def _exit_lost(self, reason: str, as_json: bool) -> NoReturn:
        problem = f"lost the lock {as_line(self._queue.name)} before the command finished: {reason}"
        fail(LockLost(problem), as_json, LOST)
