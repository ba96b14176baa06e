"""Launches a `MemberRuntime` in a host program, and explains its errors in the host's terms."""

from __future__ import annotations

import errno
import hashlib
import os
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorate.actors.log import logger
from quorate.actors.machine import with_sessions
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.sessions import SessionMachine
from quorate.runtime.assembly import assemble
from quorate.runtime.machines import MachineFactory
from quorate.runtime.member import MemberRuntime
from quorate.runtime.options import OPTIONS
from quorate.runtime.ports import Ports
from quorate.runtime.settings import Settings
from quorate.runtime.state import VERSION
from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.sockets.address import Address, is_board, resolve

from .errors import in_use
from .settings import in_python_terms
from .sharing.protocol import Edition

if TYPE_CHECKING:
    from quorate.actors.storage.marks import Marks

_UNSHARED = "a daemon or a command, which cannot share it; stop that process, or choose another directory"


class RealLauncher:
    """The `Launcher` that assembles a member from the process's `Ports` (its clock, disk and network), on their loop.

    Attributes:
        runtime: the `MemberRuntime` that was launched last.
        is_launching: whether `launch` is in progress. Other tasks run while it reads the data directory.
    """

    def __init__(self, settings: Settings, ports: Ports, *, has_metrics: bool = False) -> None:
        self.loop = ports.loop
        self.clock = ports.clock
        self.slicer = ports.copy_slicer
        self.runtime: MemberRuntime | None = None
        self.is_launching = False
        self._settings = settings
        self._ports = ports
        self._has_metrics = has_metrics
        self._release = ExitStack()
        with in_python_terms():
            factory = MachineFactory(settings.machine, settings.machine_source, settings.machine_class)
        self.new_machine = factory.make

    def edition(self, machine: Any) -> Edition:
        """Return this process's `Edition`: fingerprints of its code and settings, and the current time (H11)."""
        return Edition(self.clock.now_ms(), self._code_fingerprint(machine), self._settings_fingerprint())

    def _code_fingerprint(self, machine: Any) -> bytes:
        code = VERSION.encode()  # a new release of Quorate is a deploy too
        typed = Capabilities(machine).typed
        if typed is not None:
            typed.name_release(self._settings.release or "")
            code += typed.release.own_code
        elif self._settings.machine_class is not None:
            # A program without a machine need not load that package.
            from quorate.typed.releases.names import Name

            code += Name(type(machine), has_project=True).code
        return code

    def _settings_fingerprint(self) -> bytes:
        settings = self._settings
        values = []
        for option in OPTIONS:
            if option.name in ("data-dir", "log-level"):
                continue  # another path to the same directory, or another log level, is no deploy
            value = getattr(settings, option.attribute)
            if isinstance(value, dict):
                value = sorted(value.items())  # the same peers in another order are no deploy
            values.append(str(value))
        if settings.secret is not None:
            values.extend(settings.secret.fingerprints)
        return hashlib.sha256(ascii(values).encode()).digest()

    def new_state(self) -> tuple[Any, SessionMachine]:
        machine = self.new_machine()
        store = self._ports.new_store(machine)
        make_store = None if store is None else lambda: store
        sessions = with_sessions(machine, self._ports.directory.first_limits(), make_store=make_store)
        if sessions.typed is not None:
            sessions.typed.name_release(self._settings.release or "")
        return machine, sessions

    def marks(self) -> Marks | None:
        return self._ports.directory.marks()

    def launch(self, on_down: Callable[[], object], may_accept_changes: bool, is_takeover: bool) -> MemberRuntime:
        settings = self._settings if may_accept_changes else replace(self._settings, accept_changes=())
        warn_if_only_loopback(settings)
        self.is_launching = True
        try:
            with in_python_terms():
                runtime = assemble(settings, self._ports, lambda _: on_down(), has_metrics=self._has_metrics)
        except DirectoryInUse as error:
            raise in_use(error.directory, _UNSHARED) from None
        except CannotListen as error:
            raise explain_listen_error(error, settings) from None
        finally:
            self.is_launching = False
        self.runtime = runtime
        if is_takeover:
            runtime.membership.joining.note_takeover()
        is_sole_voter = runtime.node.configuration.voter_sets == ((settings.name,),)
        if is_takeover and is_sole_voter:
            runtime.node.skip_election_timeout()  # calls are waiting, and there is no other leader to hear from
        with ExitStack() as stack:
            stack.callback(runtime.close)
            runtime.diagnostics.watch_loop()
            self._release = stack.pop_all()  # if a step above raises, the member is closed at once instead
        return runtime

    async def shut_down(self, runtime: MemberRuntime, timeout_s: float | None) -> None:
        if timeout_s is None:
            await runtime.shut_down()
        elif runtime.failure is None:
            await runtime.end(timeout_s)

    def release(self, runtime: MemberRuntime) -> None:
        self._release.close()


def explain_listen_error(error: CannotListen, settings: Settings) -> CannotListen:
    """Suggest `listen` if the member's address belongs to a NAT gateway or a load balancer."""
    why = os.strerror(errno.EADDRNOTAVAIL)
    if error.address != str(settings.listen) or why not in str(error):
        return error
    advice = f"if that address is forwarded to this machine, as behind NAT, {_listen_everywhere(settings)}"
    return CannotListen(error.address, why, advice)


def warn_if_only_loopback(settings: Settings) -> None:
    """Warn if the member's host name resolves to a loopback address, as a machine's own name does on Debian."""
    own = settings.listen
    hosts = {Address.parse(address).host for address in settings.peers.values() if not is_board(address)}
    if own.is_literal or own.is_loopback or not hosts - {own.host}:
        return
    found = resolve(own.host)
    if found and all(Address(host, own.port).is_loopback for host in found):
        logger.warning(
            "{} resolves to {} here, which members on other machines cannot reach; {}",
            own.host,
            found[0],
            _listen_everywhere(settings),
        )


def _listen_everywhere(settings: Settings) -> str:
    return f'pass listen="0.0.0.0:{settings.listen.port}"'
