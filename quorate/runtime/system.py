"""The ports of a real process: gevent, the system's clocks, a directory on a disk, and ZeroMQ."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from gevent import get_hub

from quorate.actors.address_book import AddressBook, Entry
from quorate.actors.debugging.gil_watch import GilWatch
from quorate.actors.debugging.loop_watch import LoopWatch
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.slices import TimedSlicer
from quorate.actors.runtime.timers import MonotonicClock, MovableWall, SystemWall
from quorate.actors.storage import address_file, first_limits
from quorate.actors.storage.directory import DirectoryStorage
from quorate.actors.storage.notes_file import NotesFile
from quorate.actors.storage.ownership import check_may_begin, identity_of
from quorate.actors.storage.policy import NEVER
from quorate.actors.storage.real_disk import warn_unless_durable
from quorate.actors.storage.small_file import DirectoryFile
from quorate.actors.storage.worker import Worker
from quorate.actors.supervision.runner import GeventRunner
from quorate.raft.errors import RaftError
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.raft.storage.identity import Identity
from quorate.raft.storage.log import SEGMENT_BYTES, segment_bytes_for
from quorate.transport_zmq.peers.transport import PeerTransport
from quorate.transport_zmq.security import account
from quorate.transport_zmq.security.board_keys import BoardKeys
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.limits import Limits

from . import crash_file
from .errors import SettingsError
from .machines import MachineFactory
from .ports import Ports, RenewalFailed, Source
from .settings import Settings

if TYPE_CHECKING:
    from quorate.actors.metrics.registry import Histogram
    from quorate.actors.storage.marks import Marks
    from quorate.actors.tracing.member import MemberTracing
    from quorate.transport_zmq.peers.boards import Boards

    from .bucket.port import Bucket

ANSWER_TIMEOUTS = 2  # a connected board answers within this many election timeouts
LIMITS = SessionLimits()  # not configurable: these apply until an entry in the log sets the limits


def system_ports(settings: Settings) -> Ports:
    """Return the ports with which a member runs on this thread's gevent loop."""
    return Ports(
        loop=GEVENT,
        runner=GeventRunner(),
        copy_slicer=TimedSlicer(),
        clock=MonotonicClock(),
        wall=MovableWall() if settings.is_temporary else SystemWall(),
        random_bits=secrets.randbits,
        directory=DataDirectory(settings),
        connect=partial(_connect, settings),
        new_machine=partial(_new_machine, settings),
        open_bucket=partial(_open_bucket, settings),
        account_secrets=account.secrets,
        # Dev mode has no election to lose, and a host's imports hold the GIL at every reload.
        watch_loop=lambda: LoopWatch(GilWatch() if settings.is_embedded and not settings.is_dev else None),
    )


class DataDirectory:
    """The `Directory` at `data_dir`."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._path = settings.data_dir

    def identity(self) -> Identity | None:
        stored = identity_of(self._path)
        if stored is None:
            # A service's data directory is often its home too.
            check_may_begin(self._path, besides=[*self._settings.files, *account.possible_files()])
        return stored

    def disk(self, first: Configuration | None, is_witness: bool, fsyncs: Histogram | None) -> DirectoryStorage:
        settings = self._settings
        if not settings.is_dev:
            warn_unless_durable()
        return DirectoryStorage(
            self._path,
            settings.name,
            is_witness=is_witness,
            policy=settings.sync,
            first=first,
            segment_bytes=segment_bytes_for(settings.config.max_entry_bytes) if settings.is_dev else SEGMENT_BYTES,
            may_wait=True,
            limits=LIMITS,
            fsyncs=fsyncs,
        )

    async def receive_backup(self, offset: int, chunk: bytes) -> None:
        from quorate.actors.storage import renewal  # most members never need it

        _in_thread(partial(renewal.receive, self._path, offset, chunk))

    def renew(self, incarnation: int, source: Source, address: str, cluster: int) -> None:
        from quorate.actors.storage import renewal

        settings = self._settings

        def build(folder: Path) -> None:
            if source is Source.NOTHING:
                return
            identity = identity_of(self._path)
            assert identity is not None, "it has the incarnation"
            if identity.is_witness:
                raise RenewalFailed(f"{identity.node} is a witness, which holds no state; use a full member")
            if settings.sync is NEVER:
                raise RenewalFailed("with sync=never, a member deletes its data at each start; use another policy")
            restore = renewal.from_backup if source is Source.BACKUP else renewal.from_survivor
            try:
                if source is Source.COMPLETE_BACKUP:
                    renewal.from_complete_backup(self._path, identity.node, address, cluster, folder)
                else:
                    restore(self._path, identity.node, address, _machine_factory(settings).make, folder)
            except OSError as error:
                raise RenewalFailed(f"{error.filename or self._path}: {error.strerror or error}") from error
            except (RaftError, SettingsError) as error:
                raise RenewalFailed(str(error)) from error

        with ExitStack() as stack:
            if settings.http is not None:
                from .http_port.interim import staying_alive

                stack.enter_context(staying_alive(settings.http))
            _in_thread(partial(renewal.renew, self._path, incarnation, build))

    def first_limits(self) -> SessionLimits:
        return first_limits.read(self._path) or LIMITS

    def notes(self) -> NotesFile:
        return NotesFile(self._path)

    def marks(self) -> Marks | None:
        from quorate.actors.storage import marks  # imports mmap

        return marks.find(self._path)

    def end_read_lease(self) -> None:
        from quorate.actors.storage import marks

        marks.erase_epoch(self._path)

    def new_marks(self) -> Marks:
        from quorate.actors.storage import marks

        return marks.create(self._path)

    def file(self, name: str) -> DirectoryFile:
        return DirectoryFile(self._path, name)

    def read_addresses(self) -> dict[str, Entry]:
        return address_file.read(self._path)

    def write_addresses(self, entries: Mapping[str, Entry]) -> None:
        address_file.write(self._path, entries)

    def in_background(self, write: Callable[[], None]) -> Callable[[float], object]:
        wait: Callable[[float], object] = get_hub().threadpool.spawn(write).wait
        return wait

    def write_crash_dump(self, dump: bytes) -> Path | None:
        return crash_file.write(self._path, dump)


def _in_thread(work: Callable[[], None]) -> None:
    """Wait for work while the loop runs. A task that is killed waits too: the directory is about to be released."""
    worker = Worker()
    try:
        worker.wait_for(work)
    finally:
        worker.stop()


def _machine_factory(settings: Settings) -> MachineFactory:
    return MachineFactory(settings.machine, settings.machine_source, settings.machine_class)


def _new_machine(settings: Settings) -> StateMachine:
    return _machine_factory(settings).make()


def _connect(
    settings: Settings,
    network: Network,
    book: AddressBook,
    board_keys: BoardKeys | None,
    tracing: MemberTracing | None,
) -> PeerTransport:
    return PeerTransport(
        network,
        settings.name,
        None if settings.is_dev else str(settings.listen),
        Limits.of(settings.config),
        book=book,
        boards=_boards(settings, network, board_keys),
        probe_s=settings.election_timeout_ms / 1000,
        tracing=tracing,
    )


def _open_bucket(settings: Settings) -> Bucket:
    from .bucket.s3 import S3Bucket  # imports botocore

    assert settings.bucket is not None
    return S3Bucket(settings.bucket, GEVENT)


def _boards(settings: Settings, network: Network, keys: BoardKeys | None) -> Boards | None:
    if settings.listen_udp is None or keys is None:
        return None
    from quorate.transport_zmq.peers.boards import Boards  # only a member with boards needs their code

    grace_ms = ANSWER_TIMEOUTS * settings.election_timeout_ms
    return Boards(network, settings.name, settings.listen_udp, keys, grace_ms)
