"""A scripted cluster whose members run different releases of one machine."""

from contextlib import contextmanager

from quorate.actors.errors import SchemaDiffers
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.errors import StateDiffers
from quorate.transport_sim.world.machine import Query
from tests.deploys.releases import Releases
from tests.support.scenario import PendingRequest, Scenario

SHOP = """
import time
from quorate import Machine, command, query

FEE = 10

class Shop(Machine):
    total: int

    @command
    def pay(self, cents: int) -> int:
        self.total += cents - FEE
        return self.total

    @command
    def tip(self, cents: int) -> None:
        self.total += cents - FEE

    @command
    def nothing(self) -> None:
        pass

    @command
    def clock(self) -> int:
        return time.perf_counter_ns()

    @query
    def revenue(self) -> int:
        return self.total
"""
DEARER = SHOP.replace("FEE = 10", "FEE = 12")
REFACTORED = SHOP.replace("cents - FEE", "-FEE + cents")


def compiled(source):
    names = {"__name__": "shop"}
    exec(source, names)
    return names["Shop"]


class Shop:
    """Deploys releases, and makes calls.

    Attributes:
        stopped: the members that have stopped because their state differs.
        refusals: by member that has stopped, why its release is refused, until `wait_ready` raises that.
    """

    def __init__(self, cluster, releases):
        self.cluster = cluster
        self.stopped = []
        self.refusals = {}
        self._releases = releases
        cluster._cluster.world.broke = self._on_failure

    def start(self, source, *ids):
        """Kill these members, and start them with a release."""
        self.cluster.kill(*filter(self.cluster.runs, ids))
        self._releases.classes.update(dict.fromkeys(ids, compiled(source)))
        self.cluster.restart(*ids)

    def deploy(self, source, *ids):
        """Like `start`, and wait until they are ready."""
        self.start(source, *ids)
        self.wait_ready(*ids)

    def wait_ready(self, *ids):
        def is_ready(id):
            if id in self.refusals:
                raise self.refusals.pop(id)
            return self.status(id) and not self.why_not_ready(id)

        self.cluster.run_until(lambda: all(map(is_ready, ids)))

    def why_not_ready(self, id):
        return self.cluster.host(id).replay.why_not_ready()

    def status(self, id):
        return self.cluster.host(id).replay.release_status()

    def machine(self, id):
        return self.cluster.host(id).machine.inner

    def holds(self, id):
        return self.status(id)["code"] == self.status(id)["own_code"]

    def submit(self, command):
        """Return the `Reply` to a command of the session layer."""
        outcome = PendingRequest("a command")
        self.cluster.host(self._leader()).propose(command, outcome.settle)
        self.cluster.expect_success(outcome)
        return outcome.result

    def call(self, name, *args):
        cluster = self.cluster
        declared = self.machine(self._leader())._typed.calls[name]
        outcome = cluster.propose(payload=declared.encode(args, {}))
        cluster.expect_success(outcome)
        return declared.answer(outcome.result.value.value)

    def ask(self, id, name):
        """Begin a linearizable query at a member."""
        declared = self.machine(id)._typed.calls[name]
        outcome = PendingRequest(name)
        self.cluster.host(id).read(LINEARIZABLE, outcome.settle, Query(declared.encode((), {})))
        return outcome

    def query(self, id, name):
        """Return a member's linearizable answer, or its error."""
        outcome = self.ask(id, name)
        self.cluster.expect_settled(outcome)
        return outcome.error or self.machine(id)._typed.calls[name].answer(outcome.result)

    def _leader(self):
        cluster = self.cluster
        cluster.run_until(lambda: cluster.leader() is not None and cluster.node(cluster.leader()).may_propose())
        return cluster.leader()

    def _on_failure(self, id, error):
        if not isinstance(error, SchemaDiffers | StateDiffers):
            raise error
        self.cluster._cluster.checker.stopped(self.cluster.host(id))
        self.cluster.host(id).disk.crash(loses_power=False)
        if isinstance(error, SchemaDiffers):
            self.refusals[id] = error
        else:
            self.stopped.append(id)


@contextmanager
def new_shop(nodes=3, **settings):
    """Yield a `Shop` that has taken 90 cents, and that n1 leads."""
    releases = Releases(compiled(SHOP))
    with Scenario(nodes, machine=releases, **settings) as cluster:
        shop = Shop(cluster, releases)
        cluster.elect("n1")
        shop.wait_ready("n1")
        assert shop.call("pay", 100) == 90
        cluster.run(1500)
        yield shop
        assert not shop.refusals
        cluster.abandon()
