"""The steps of a scripted deploy of the bank."""

from contextlib import contextmanager
from itertools import repeat

from quorate.actors.client.deadline import Deadline
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.slicer import SimSlicer
from tests.deploys.bank import BANK, compiled
from tests.workers.scripts import result, scripted


class Bank:
    """A service whose hosts each run one worker, with a release of the bank."""

    def __init__(self, service):
        self.service = service
        self._ledger = Ledger("bank")
        self.refusals = []
        for site in service.sites.values():
            site.excuses = self._excuse

    def launch(self, source, *ids, accept_changes=()):
        """Start a release on some hosts, and return their workers."""
        release = compiled(source)
        workers = []
        for id in ids or ["n1"]:
            site = self.service.sites[id]
            site.release = release
            site.accept_changes = accept_changes
            workers.append(site.start())
        return workers

    def start(self, source, *ids, accept_changes=()):
        """Like `launch`, but wait until the release is ready; raise the error with which it is refused."""
        workers = self.launch(source, *ids, accept_changes=accept_changes)

        def why_not_ready():
            return not self.refusals and [each for each in workers if each.process.why_not_ready()]

        self.service.expect("T4", why_not_ready)
        if self.refusals:
            self.service.run(0)  # the worker exits
            raise self.refusals.pop()

    def stop(self, crashes=False, only=None):
        sites = [site for id, site in self.service.sites.items() if only in (None, id)]
        for worker in [each for each in self.service.workers if each.site in sites]:
            if crashes:
                worker.kill()
            else:
                worker.close()
        self.service.expect("H1", lambda: [site for site in sites if site.holder])

    def call(self, name, *args, at="n1"):
        worker = self.service.sites[at].holder
        declared = worker.release._typed.calls[name]
        command = self._ledger.new_command(declared.encode(args, {}))
        _, answer = result(worker, worker.process.core.propose(command, Deadline(10)))
        return declared.answer(answer)

    def balance(self):
        return self.service.cluster.host("n1").machine.inner.balance()

    def _excuse(self, worker, error):
        self.refusals.append(error)
        return True


@contextmanager
def new_bank(members, **plan):
    with scripted(members, machine=compiled(BANK), **plan) as service:
        yield Bank(service)


def slow_down(monkeypatch, rest_ms):
    """Have work on a state rest at each of its pauses, as if the state were large."""
    monkeypatch.setattr(SimSlicer, "_draw_rests", lambda _: repeat(rest_ms))
