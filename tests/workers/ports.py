"""What the operating system gives a simulated worker: a loop, pipes, a directory's lock, and a member to launch.

Each port tells its worker which step it has reached, so that a fault can strike there. The rest of that callback still
runs in a killed worker, but it can no longer send or take the lock.
"""

from collections import deque
from functools import partial
from types import SimpleNamespace

import msgpack
from pykka import ActorDeadError

from quorate.actors.errors import SchemaDiffers
from quorate.actors.machine import with_sessions
from quorate.member.sharing.protocol import Receiver
from quorate.raft.driver.actor import Tick
from quorate.raft.members.tenure import Tenures
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.loop import SimLoop
from tests.lives.old_member import SimMember, SimNode

BAD_SCHEMA, BAD_REPLAY = b"bad schema", b"bad replay"  # code that T4 and T5 refuse
BREAKING = b"breaking"  # once this code has run, T4 refuses any other


class WorkerLoop(SimLoop):
    """Holds its calls back, in order, while the worker is frozen, and drops them once it is dead."""

    def __init__(self, worker):
        super().__init__(worker.service.scheduler)
        self._worker, self._held, self._tasks = worker, deque(), []

    def call_next(self, call):
        self._scheduler.next(partial(self._run, [call]))

    def call_soon(self, call):
        return self.call_later(0, call)

    def call_later(self, seconds, call):
        pending = [call]
        self.call_after(seconds, partial(self._run, pending))
        return pending.clear

    def spawn(self, function):
        self._tasks.append(super().spawn(function))
        return self._tasks[-1]

    async def in_thread(self, function):
        self._worker.reach("restore")
        await self.sleep(self._worker.rng.pick((0, 0.002, 0.05, 0.7)))
        return function()

    def from_threads(self):
        return self.call_soon

    def report(self, error):
        raise error

    def thaw(self):
        while self._held and not self._worker.is_frozen:
            self._run(self._held.popleft())

    def close(self):
        while self._tasks:
            self._tasks.pop()()

    def _run(self, pending):
        if self._worker.is_frozen:
            self._held.append(pending)
        elif pending and self._worker.is_alive:
            pending[0]()


class SimPipe:
    """One end of a stream socket. What fits its buffer arrives even after a kill; the backlog does not."""

    def __init__(self, worker):
        self.peer = None
        self._worker, self._receiver = worker, None
        self._backlog, self._buffer = bytearray(), bytearray()
        self._unpacker = msgpack.Unpacker(strict_map_key=False)
        self._is_closed = self._is_due = False
        worker.pipes.append(self)

    @property
    def backlog_bytes(self):
        return len(self._backlog)

    def open(self, receiver):
        self._receiver = receiver
        self._wake()

    def send(self, *messages):
        if self._worker.is_alive and not self._is_closed:
            self._backlog += msgpack.packb(messages)
            self._write()
            for kind, *_ in messages:
                self._worker.reach(kind)

    def close(self):
        self._worker.service.seen["backlogs lost"] += bool(self._backlog)
        self._is_closed, self._receiver = True, Receiver()
        self._backlog.clear()
        self.peer._wake()

    def _write(self):
        room = self._worker.service.buffer_bytes - len(self._buffer)
        self._buffer += self._backlog[:room]
        del self._backlog[: None if self.peer._is_closed else room]
        self.peer._wake()

    def _resume(self):
        if self._backlog:
            self._write()
            if not self._backlog:
                self._receiver.drained()

    def _wake(self):
        if self._receiver is not None and not (self._is_due or self._is_closed):
            self._is_due, worker = True, self._worker
            worker.loop.call_later(worker.rng.long_tailed(10, worker.service.pipe_us) / 1e6, self._read)

    def _read(self):
        self._is_due, peer = False, self.peer
        data, peer._buffer = peer._buffer, bytearray()
        if peer._backlog:
            peer._worker.loop.call_soon(peer._resume)
        self._unpacker.feed(data)
        for messages in self._unpacker:
            self._receiver.receive_all(messages)
        if peer._is_closed and data:
            self._wake()
        elif peer._is_closed:
            receiver = self._receiver
            self.close()
            receiver.closed()


class SimRendezvous:
    def __init__(self, worker):
        self._worker, self._site = worker, worker.site
        self._accept, self._unaccepted = None, deque()

    def lock(self):
        if self._site.holder is not None or not self._worker.is_alive:
            return False
        self._site.holder = self._worker
        self._worker.note_joined()
        self._worker.reach("lock")
        return True

    def listen(self, accept):
        runtime = self._site.runtime

        def begin():
            if self._site.runtime is runtime:
                self._accept = accept
                self._worker.reach("listen")

        self._worker.loop.call_later(self._worker.rng.pick((0, 0.02)), begin)  # a real launch takes time

    def unlock(self):
        if self._site.holder is self._worker:
            self._site.holder = self._accept = None
            while self._unaccepted:
                self._unaccepted.pop().close()
            self._worker.reach("unlock")

    def connect(self):
        holder = self._site.holder
        if holder is None or holder.rendezvous._accept is None:
            return None
        near, far = SimPipe(self._worker), SimPipe(holder)
        near.peer, far.peer = far, near
        holder.rendezvous._unaccepted.append(far)
        holder.loop.call_later(0.0002, holder.rendezvous._accept_next)
        self._worker.note_joined()
        self._worker.reach("connect")
        return near

    def _accept_next(self):
        if self._unaccepted:
            self._accept(self._unaccepted.popleft())


class SimLauncher:
    def __init__(self, worker):
        self.loop, self.clock = worker.loop, worker.clock
        self._worker, self._site, self._service = worker, worker.site, worker.service

    def launch(self, on_down, may_accept_changes, is_takeover):
        worker, site = self._worker, self._site
        if site.runtime is not None:
            raise InvariantError("H10", f"{worker} launches a member that still runs")
        site.launches += 1
        site.accepts_changes = may_accept_changes
        if site.refuses(worker.code) and worker.code != BAD_REPLAY:
            worker.log("is refused")
            raise SchemaDiffers("Journal", ["it lacks a field"])
        worker.log("launches the member")
        site.host.start()
        site.runtime = Runtime(worker, on_down)
        site.host.tell(Tick())
        return site.runtime

    async def shut_down(self, runtime, timeout_s):
        worker, host = self._worker, self._site.host
        runtime.state.ending = "it is shutting down"
        worker.reach("shut down")
        if runtime.actor is not None and host.node.leading is not None:
            transferred = self.loop.event()
            host.transfer(None, lambda *_: transferred.set())
            await self.loop.wait(transferred, 1)
        if runtime.actor is not None:
            await self.loop.sleep(worker.rng.pick((0, 0.01, 0.1)))  # the last snapshot
            runtime.stop()

    def release(self, runtime):
        if self._site.runtime is runtime:
            self._worker.log("releases the member")
            self._site.release()
            self._worker.reach("release")

    def new_state(self):
        machine = self._service.new_machine()
        return machine, with_sessions(machine, self._service.cluster.setting.limits)


class Runtime(SimMember):
    """A member that can stop or fail while its process lives on."""

    failure = None

    def __init__(self, worker, on_down):
        service, site = worker.service, worker.site
        super().__init__(
            service.cluster,
            site.host,
            SimpleNamespace(ask=lambda host, changes, reply: host.change(changes, reply)),
            site.files,
            service.transports,
            partial(Node, site),
            join=service.join,
            peers={each.id: each.address for each in service.cluster.hosts},
            heartbeat_interval_ms=worker.settings.config.heartbeat_interval_ms,
        )
        self._worker, self._on_down = worker, on_down

    def after_batch(self):
        if self._worker.code == BAD_REPLAY and self.actor.applied_index:
            self.loop.call_next(partial(self.stop, RuntimeError("the replay differs")))
        else:
            super().after_batch()
            self._worker.site.is_migrated |= self._worker.code == BREAKING and self.actor.has_replayed

    def why_failed(self):
        return str(self.failure)

    def stop(self, failure=None):
        if self.actor is not None:
            node, self.actor, self.failure = self.actor, None, failure
            self.state.ending = "the node is down"
            self.host.stop()
            self._on_down()
            node.signals.down.fire()


class Node(SimNode):
    """A node whose tenures only its `Owner` updates, as on a `NodeActor`."""

    def __init__(self, site, *arguments):
        super().__init__(*arguments)
        self._site, self._tenures = site, Tenures(self._node)

    @property
    def current_ms(self):
        self._site.claims.setdefault(super().current_ms, len(self.machine.commands))
        return super().current_ms

    def update_tenure(self, has_jobs):
        if self._tenures.update(self.now_ms(), has_jobs):
            self._tick()
        if tenure := self._tenures.current:
            self._site.tenures[tenure.token] = tenure
        return tenure

    def tell_all(self, messages):
        if self._host.actor is None:
            raise ActorDeadError
        super().tell_all(messages)
