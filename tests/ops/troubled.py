"""A cluster of three daemons that can produce every fault for which there is an alert."""

import os
import signal
from contextlib import contextmanager, suppress

import gevent
import zmq

from quorate import Client
from quorate.actors.errors import Unavailable
from quorate.raft.errors import OutcomeUnknown, TransferFailed, TransferRefused
from quorate.transport_zmq.security import account
from tests.faults.disks import Disk, build
from tests.support.daemon_cluster import trio
from tests.support.daemons import leader_of
from tests.support.evictions import lose_results
from tests.support.ports import UnknownPeer
from tests.support.troubled_jobs import store_troubled_jobs
from tests.support.waiting import T, until

DISK_BYTES = 400 << 20
ON_SMALL_DISK = ("unshare", "--map-root-user", "--mount", "sh", "-ec")
MOUNT = f'mount -t tmpfs -o size={DISK_BYTES} small "$0"; exec "$@"'
SLOW_MS = 700
HELD_UP_S, FREE_S = 0.4, 0.1
PAUSE_S = 0.05


class TroubledCluster:
    """Somebody writes to it all the time. The disk of the first member is small, and may become slow.

    Args:
        folder: for data directories and logs.

    Attributes:
        members: the daemons.
    """

    def __init__(self, folder):
        self.members = trio(folder)
        first = self.members[0]
        first.data.mkdir()
        first.within = (*ON_SMALL_DISK, MOUNT, str(first.data))
        self._disk = Disk(build(folder), folder / "disk", first.data)
        first.start(environment=self._disk.environment)
        for member in self.members[1:]:
            member.start()
        until(lambda: all(member.is_ready for member in self.members), "are all members ready")
        self._client = Client(",".join(member.client_address for member in self.members))
        self._client.put("quorate/evictable/tasks/0", "", timeout=T)
        self._writer = gevent.spawn(self._write)

    def close(self):
        self._writer.kill()
        self._client.close()
        for member in self.members:
            member.close()

    def lead(self, id):
        """Let a member lead."""
        until(lambda: self._leads(id), f"does {id} lead")

    def flapping(self):
        """Another member leads every moment, in a `with` statement."""

        def flap():
            while True:
                for member in self.members:
                    self.lead(member.id)

        return _meanwhile(flap)

    def slow_disk(self):
        """The disk of the first member is slow, in a `with` statement."""
        return self._disk.slow(SLOW_MS)

    @contextmanager
    def full_disk(self):
        """It has 5 % of its space left."""
        first = self.members[0]
        file = f"/proc/{first.process.pid}/root{first.data}/filler"  # nobody else sees that disk
        filler = os.open(file, os.O_CREAT | os.O_WRONLY)
        try:
            left = os.fstatvfs(filler)
            os.posix_fallocate(filler, 0, left.f_bavail * left.f_frsize - DISK_BYTES // 20)
            yield
        finally:
            os.close(filler)
            os.unlink(file)

    @contextmanager
    def full_store(self):
        """Lower the quota to the size of the store."""
        self._client.put("key", "value", timeout=T)
        usage = self._client.usage(T)
        self._client.cluster.set_quota(usage.bytes, T)
        try:
            yield
        finally:
            self._client.cluster.set_quota(usage.quota, T)

    def losing_results(self):
        """The store keeps evicting the results of tasks, in a `with` statement."""

        def lose():
            while True:
                with suppress(Unavailable, OutcomeUnknown):
                    lose_results(self._client, 1)
                gevent.sleep(PAUSE_S)

        return _meanwhile(lose)

    @contextmanager
    def troubled_jobs(self):
        """A queue and a schedule have been in trouble for an hour."""
        store_troubled_jobs(self._client, "mail")
        try:
            yield
        finally:
            self._client.delete_prefix("quorate/queues/", T)
            self._client.delete_prefix("quorate/schedules/", T)

    @contextmanager
    def strangers(self, id):
        """Somebody sends nonsense to a member."""
        (keys,) = account.secrets().member_keys.values()
        stranger = UnknownPeer(self._member(id).address, keys, keys.public)

        def send():
            while True:
                with suppress(zmq.Again):
                    stranger.send(b"nonsense")
                gevent.sleep(PAUSE_S)

        try:
            with _meanwhile(send):
                yield
        finally:
            stranger.close()

    @contextmanager
    def held_up(self, id):
        """A busy member gets no processor most of the time. An idle loop would count the pauses as waiting."""
        member = self._member(id)

        def keep_busy():
            while True:
                gevent.get_hub().threadpool.apply(member.ask, ["/metrics"])

        def hold_up():
            while True:
                member.signal(signal.SIGSTOP)
                gevent.sleep(HELD_UP_S)
                member.signal(signal.SIGCONT)
                gevent.sleep(FREE_S)

        try:
            with _meanwhile(keep_busy), _meanwhile(hold_up):
                yield
        finally:
            member.signal(signal.SIGCONT)

    @contextmanager
    def frozen(self, id):
        """A member does nothing at all."""
        self._member(id).signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._member(id).signal(signal.SIGCONT)

    def _leads(self, id):
        """Whether a member leads; if not, it is asked to."""
        leader = leader_of(self.members)
        if leader is not None and leader.id != id:
            with suppress(Unavailable, OutcomeUnknown, TransferFailed, TransferRefused):
                self._client.cluster.transfer_leadership(id)
        return leader is not None and leader.id == id

    def _member(self, id):
        return next(member for member in self.members if member.id == id)

    def _write(self):
        while True:
            with suppress(Unavailable, OutcomeUnknown):
                self._client.put("key", "value", timeout=1)
            gevent.sleep(PAUSE_S)


@contextmanager
def _meanwhile(function):
    greenlet = gevent.spawn(function)
    try:
        yield
    finally:
        greenlet.kill()
