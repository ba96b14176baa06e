"""What a daemon adds to a `MemberRuntime`: signals, systemd, interpreter tuning, one-line errors and exit codes."""

from __future__ import annotations

import os
import threading
from pathlib import Path

import gevent
from gevent.event import Event

from quorate.actors.log import logger
from quorate.actors.logging.process_log import ProcessLog
from quorate.actors.runtime.collector import COLLECTOR
from quorate.actors.runtime.loop import run
from quorate.actors.storage.ownership import DirectoryInTheWay
from quorate.actors.storage.policy import ALWAYS
from quorate.actors.storage.real_disk import DirectoryInUse, VolumeUnusable
from quorate.raft.errors import PortableError, RaftError
from quorate.raft.storage.errors import StorageError
from quorate.runtime.assembly import assemble
from quorate.runtime.errors import CANNOT_LISTEN, FAILED, STOPPED, UNUSABLE_DIRECTORY, WRONG_SETTINGS, SettingsError
from quorate.runtime.keys import MemberKeys
from quorate.runtime.member import READY_POLL_S, MemberRuntime
from quorate.runtime.options import AUTO
from quorate.runtime.settings import Settings
from quorate.runtime.system import system_ports
from quorate.transport_zmq.errors import CannotListen, InsecureBind, TransportError

from . import process, signals, systemd

DISK_S = 5.0  # timeout for the final flush

_INSECURE = (
    "{} can be reached from other machines and there are no keys, so anyone could pose as a member; give every member "
    "keys (quorate keys --help) or one secret (quorate secret --help), listen on 127.0.0.1, or use --insecure-bind if "
    "you trust every machine in the network"
)


class CannotStart(PortableError):
    """The daemon cannot start."""

    def __init__(self, problem: str, code: int) -> None:
        super().__init__(problem)
        self.code = code


class Service:
    """Runs one member until it fails or is asked to stop."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._over = Event()  # shutdown was requested, or the node has stopped
        self._signal = ""
        self._handles_signals = False
        self._keys: MemberKeys | None = None  # None between two runs of the member; the next one reads them anyway
        self._log: ProcessLog | None = None

    def run(self, log: ProcessLog | None = None) -> int:
        """Start, serve and shut down; return the exit code.

        Args:
            log: the process log; None if the caller manages logging.

        Raises:
            CannotStart: the daemon cannot start; everything is closed again.
        """
        self._log = log
        signals.prepare()
        code = None
        while code is None:
            code = self._run_member()
        return code

    def _run_member(self) -> int | None:
        """Run the member once; return the exit code, or None if it must start again with other data."""
        member = self._started()
        try:
            with COLLECTOR.watching(lambda: [member.node.machine, member.node.store]):
                return self._served(member)
        except BaseException:
            member.write_crash_dump()
            raise

    def _served(self, member: MemberRuntime) -> int | None:
        process.settle(self.settings.switch_interval_us)
        member.diagnostics.watch_loop()
        self._keys = member.keys
        if not self._handles_signals:  # only once, or a second signal would count as the first
            self._handles_signals = True
            signals.listen(self._request_shutdown, self._reload_keys)
        watcher = gevent.spawn(self._report_when_ready, member)
        self._over.wait()
        watcher.kill()
        if member.is_restarting and not self._signal:
            self._over.clear()
            self._keys = None
            member.close()
            return None if member.failure is None else self._closed(member)
        if member.failure is None:
            self._announce_shutdown()
        run(member.shut_down())
        limit = threading.Timer(DISK_S, self._exit_on_disk_stall)
        limit.daemon = True
        limit.start()
        try:
            return self._closed(member)
        finally:
            limit.cancel()

    # Startup

    def _started(self) -> MemberRuntime:
        process.raise_open_file_limit()
        try:
            return assemble(self.settings, system_ports(self.settings), lambda error: self._over.set(), self._log)
        except Exception as error:
            reason = cannot_start(error, self.settings.data_dir)
            if reason is None:
                raise
            raise reason from error

    def _report_when_ready(self, member: MemberRuntime) -> None:
        """Notify systemd and log a line once the member is ready to serve or, if it is joining, ready to be added."""
        reported = ""
        needs_operator = self.settings.join != AUTO
        while (why_not := member.state.why_not_ready()) and not (needs_operator and member.state.waits_to_be_added):
            if why_not != reported:
                systemd.notify(f"not ready: {why_not}")
                reported = why_not
            gevent.sleep(READY_POLL_S)
        status = why_not or "serving"
        systemd.notify(status, systemd.READY)
        logger.info("ready: {}", status)

    def _reload_keys(self) -> None:
        if self._keys is not None:
            self._keys.reload()

    # Shutdown

    def _request_shutdown(self, name: str) -> None:
        self._signal = name
        self._over.set()

    def _announce_shutdown(self) -> None:
        timeout_s = self.settings.departure_timeout_s + self.settings.stop_timeout_ms / 1000
        logger.info(
            "{}: shutting down, within {:g} s; send a second signal to exit immediately", self._signal, timeout_s
        )
        systemd.notify("shutting down", systemd.STOPPING)

    def _exit_on_disk_stall(self) -> None:
        """Exit from a timer thread, because a stalled disk is blocking the event loop."""
        if self.settings.sync is not ALWAYS:
            logger.warning("still flushing the last writes; a second signal exits immediately and may lose them")
            return
        logger.error("the disk stalled on the last writes, exiting; nothing acknowledged is lost")
        if self._log is not None:
            self._log.close()
        os._exit(FAILED)

    def _closed(self, member: MemberRuntime) -> int:
        member.close()
        signals.ignore()
        if self._log is not None:
            self._log.flush_summaries()
        keeper = member.membership.keeper
        if member.failure is None and keeper is not None and keeper.is_stop_incomplete:
            return FAILED  # it has logged why
        if member.failure is None:
            logger.info("clean shutdown")
            return STOPPED
        logger.error("the node has failed, exiting: {}", member.why_failed())
        systemd.notify("failed")
        return UNUSABLE_DIRECTORY if isinstance(member.failure, StorageError) else FAILED


def cannot_start(error: BaseException, directory: Path) -> CannotStart | None:
    """Return why a daemon cannot start, in one line, with the exit code; None for an unexpected error."""
    match error:
        case InsecureBind():
            return CannotStart(_INSECURE.format(error.address), WRONG_SETTINGS)
        case CannotListen():
            return CannotStart(str(error), CANNOT_LISTEN)
        case SettingsError() | TransportError():
            return CannotStart(str(error), WRONG_SETTINGS)
        case DirectoryInUse() | DirectoryInTheWay() | VolumeUnusable():
            return CannotStart(str(error), UNUSABLE_DIRECTORY)
        case StorageError() | RaftError():
            return CannotStart(f"{directory}: {error}", UNUSABLE_DIRECTORY)
        case OSError():
            why = f"{error.filename or directory}: {error.strerror or error}; repair it, or choose another --data-dir"
            return CannotStart(why, UNUSABLE_DIRECTORY)
    return None
