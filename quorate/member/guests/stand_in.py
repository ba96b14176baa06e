"""A guest that runs its host's existing member while no server is up (contract J1).

After a full stop, a command that precedes its server, such as Django's `migrate`, would otherwise wait for that server
for ever. Such a guest *stands in*: if a call waits, and no ready member admits the guest, it takes the lock and
launches the member. A server that starts claims the member from it. `runtime/stand_in.py` and `raft/driver/stand_in.py`
limit what the member does meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, closing

from quorate.actors.client.deadline import Deadline
from quorate.actors.log import logger
from quorate.actors.storage.ownership import identity_of
from quorate.actors.storage.policy import NEVER
from quorate.member.sharing.owner import Owner
from quorate.member.sharing.process import Seeking
from quorate.member.sharing.protocol import Pipe
from quorate.member.sharing.rendezvous import DirectoryRendezvous
from quorate.member.sharing.roster import FileRoster
from quorate.raft.errors import QuorateError
from quorate.raft.storage.identity import FILE as IDENTITY
from quorate.runtime.member import MemberRuntime
from quorate.runtime.ports import Ports
from quorate.runtime.settings import Settings
from quorate.system import local_sockets

from .process import GuestLinks, GuestProcess
from .search import OWN_HOST, Dialer, Search

_HAS_SERVER = "its server is starting or stopping"


class StandInSearch(Search):
    """A `Search` that offers the lock of the data directory, once every address has failed.

    Attributes:
        is_needed: whether a call has waited since the guest last had a member. An idle shell must not undo a stop.
        failure: why the last launch has failed, or "". No other is tried until the guest has had a member again.
    """

    def __init__(self, settings: Settings, ports: Ports, dialer: Dialer) -> None:
        super().__init__(settings, ports, dialer)
        self.is_needed = True
        self.failure = ""
        self._settings = settings
        self._directory: DirectoryRendezvous | None = None  # while it has the lock
        self._locked = ExitStack()

    def why_not_stand_in(self) -> str:
        """Return what keeps this guest from running its host's member, or "". Any thread may ask."""
        if reason := _why_not_resumable(self._settings):
            return reason
        return _HAS_SERVER if FileRoster(self._settings.data_dir).present() else self.failure

    @property
    def attempts(self) -> dict[str, str]:
        attempts = super().attempts
        if reason := self.why_not_stand_in():
            attempts[OWN_HOST] = f"{attempts[OWN_HOST]}, and {reason}" if OWN_HOST in attempts else reason
        return attempts

    @property
    def finds_nobody(self) -> bool:
        return super().finds_nobody and self.why_not_stand_in() not in ("", _HAS_SERVER)

    def lock(self) -> bool:
        if not (self.is_needed and self._has_tried_all) or self.why_not_stand_in():
            return False
        with ExitStack() as stack:
            directory = stack.enter_context(closing(DirectoryRendezvous(self._settings.data_dir)))
            if not directory.lock():
                return False
            self._directory = directory
            self._locked = stack.pop_all()
        self.end_attempts()
        self._has_left_host = False
        return True

    def listen(self, accept: Callable[[Pipe], object]) -> None:
        assert self._directory is not None
        self._directory.listen(accept)

    def unlock(self) -> None:
        self._directory = None
        self._locked.close()

    def connect(self) -> Pipe | None:
        pipe = super().connect()
        if pipe is not None:
            self.failure = ""
        return pipe

    def close(self) -> None:
        super().close()
        self.unlock()


def _why_not_resumable(settings: Settings) -> str:
    """Return why a command cannot run the member in its data directory, or ""."""
    directory = settings.data_dir
    try:
        identity = identity_of(directory)
        if identity is None or settings.sync is NEVER:
            return (
                f"{directory} holds no data to resume from, and a command never creates a cluster; on a first "
                "deploy, start the servers before this command"
            )
        status = (directory / IDENTITY).stat()
    except (OSError, QuorateError) as error:
        return f"its data cannot be read: {error}; run this command as the servers' user"
    if not local_sockets.is_own(status):  # the server could not open the files that this process would create
        return f"{directory} belongs to user {status.st_uid}; run this command as that user, or after the servers"
    if identity.is_witness:
        return "its member is a witness"
    return ""


class _StandInLinks(GuestLinks):
    search: StandInSearch

    async def wait(self, seen: int, timeout: float) -> bool:
        if not self.is_attached:
            self.search.is_needed = True
        return await super().wait(seen, timeout)

    async def until_leader(self, deadline: Deadline) -> None:
        if not self.is_attached and not self.search.why_not_stand_in():
            self._leader_lost_s = self._now_s()  # however long the outage has lasted, standing in may end it
        await super().until_leader(deadline)


class StandInProcess(GuestProcess):
    """The `Process` of a guest that may stand in."""

    links_type = _StandInLinks
    rendezvous: StandInSearch

    @property
    def lacks_server(self) -> bool:
        """Whether a stand-in runs this host's member, or is about to. Any thread may ask."""
        if self.owner is not None:
            return True
        if self._links.is_attached:
            return self.attachment.node.is_guest
        return not self.rendezvous.why_not_stand_in()

    def own(self, runtime: MemberRuntime) -> Owner:
        logger.warning(
            "no server is ready, so this command runs member {} until it exits or a server starts here{}",
            self.settings.name,
            "" if len(runtime.node.configuration.members) == 1 else "; its calls need a majority of the hosts",
        )
        self.attachment.node.cleared = 0  # another member has said so, perhaps long ago
        return super().own(runtime)

    def fail(self, reason: str, cause: BaseException | None) -> None:
        """A launch that fails leaves an ordinary guest, for which a server may yet come up."""
        has_failed_to_launch = isinstance(self.state, Seeking) and cause is not None and not self.attachment.refusal
        if has_failed_to_launch:
            self.rendezvous.failure = f"this command cannot run it: {reason}"
        else:
            super().fail(reason, cause)

    def _follow_owner(self) -> None:
        self.rendezvous.is_needed = False  # a call that still waits says so again
        super()._follow_owner()
