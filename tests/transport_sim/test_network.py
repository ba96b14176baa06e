from types import SimpleNamespace

from quorate.raft.messages import Append, Heartbeat
from quorate.transport_sim.world.network import Network, NetworkConditions
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler


class Wire:
    """A network and what came out of it."""

    def __init__(self, network_conditions):
        self.scheduler = Scheduler()
        self.arrived = []
        self.down = set()
        rng = RandomSource(1)
        self.faults = rng.decision_log.faults
        self.network = Network(self.scheduler, rng, network_conditions, self._deliver)

    def _deliver(self, receiver, message):
        if receiver in self.down:
            return False
        self.arrived.append((receiver, message.round))
        return True

    def send(self, count, sender="a", receiver="b"):
        for round in range(1, count + 1):
            self.network.send(sender, [(receiver, Heartbeat(sender, 1, round))])

    def rounds(self, receiver="b"):
        return [round for to, round in self.arrived if to == receiver]


def test_fault_free_network_delivers_everything_in_order_per_link():
    wire = Wire(NetworkConditions())
    wire.send(200)
    wire.scheduler.run_until(10_000_000)
    assert wire.rounds() == list(range(1, 201))
    assert not wire.faults


def test_message_in_flight_does_not_follow_a_member_that_moves():
    # Seed 25801561: such a message told a member an address that was older than the one in its list.
    wire, addresses = Wire(NetworkConditions()), {"b": "here", "c": "there"}
    wire.network.places = SimpleNamespace(finds=lambda *_: True, of=addresses.get)
    wire.send(1, receiver="b")
    wire.send(1, receiver="c")
    addresses["b"] = "elsewhere"
    wire.scheduler.run_until(10_000_000)
    assert wire.arrived == [("c", 1)]
    assert wire.faults["astray"] == 1


def test_dropped_messages_are_lost_and_counted():
    wire = Wire(NetworkConditions(drop=0.5))
    wire.send(200)
    wire.scheduler.run_until(10_000_000)
    assert 50 < len(wire.arrived) < 150
    assert wire.faults["drop"] == 200 - len(wire.arrived)


def test_duplicates_arrive_twice_and_are_counted():
    wire = Wire(NetworkConditions(duplicate=0.5))
    wire.send(200)
    wire.scheduler.run_until(10_000_000)
    assert len(wire.arrived) == 200 + wire.faults["duplicate"]
    assert wire.faults["duplicate"] > 50


def test_reordered_messages_are_overtaken():
    wire = Wire(NetworkConditions(reorder=0.5))
    wire.send(200)
    wire.scheduler.run_until(10_000_000)
    assert sorted(wire.rounds()) == list(range(1, 201))
    assert wire.rounds() != list(range(1, 201))


def test_partition_cuts_both_directions_between_groups_only():
    wire = Wire(NetworkConditions())
    wire.network.partition(["a", "b"], ["c"])
    wire.send(1, "a", "b")
    wire.send(1, "a", "c")
    wire.send(1, "c", "a")
    wire.scheduler.run_until(10_000_000)
    assert wire.arrived == [("b", 1)]
    assert wire.faults["cut"] == 2


def test_one_way_cut_does_not_affect_the_reverse_direction():
    wire = Wire(NetworkConditions())
    wire.network.cut = {("a", "b")}
    wire.send(1, "a", "b")
    wire.send(1, "b", "a")
    wire.scheduler.run_until(10_000_000)
    assert wire.arrived == [("a", 1)]


def test_cut_also_drops_messages_in_flight():
    wire = Wire(NetworkConditions())
    wire.send(1)
    wire.network.cut = {("a", "b")}
    wire.scheduler.run_until(10_000_000)
    assert wire.arrived == []


def test_heal_restores_every_link():
    wire = Wire(NetworkConditions())
    wire.network.partition(["a"], ["b"])
    wire.network.heal()
    wire.send(1)
    wire.scheduler.run_until(10_000_000)
    assert wire.arrived == [("b", 1)]


def test_late_messages_count_against_their_own_link_until_they_arrive():
    wire = Wire(NetworkConditions(reorder=0.3, late_us=2_000_000))
    wire.send(200)
    history = wire.network.history

    wire.scheduler.run_until(2_100_000, lambda: len(wire.arrived) == 200)

    assert (history["a", "b"].lossy_us, history["b", "a"].lossy_us) == (wire.scheduler.now_us, 0)


def test_held_messages_arrive_in_order_once_they_are_released():
    wire = Wire(NetworkConditions())
    wire.send(3)  # in flight when the hold begins
    wire.send(1, receiver="c")
    hold = wire.network.hold([("a", "b")], [Heartbeat])
    wire.network.hold([("a", "c")], [Append])
    wire.scheduler.run_until(1_000_000)
    assert wire.arrived == [("c", 1)]

    wire.network.release(hold)
    wire.network.release(hold)
    wire.scheduler.run_until(2_000_000)
    assert wire.rounds() == [1, 2, 3]


def test_a_replayed_message_arrives_again_unless_its_link_is_cut():
    wire = Wire(NetworkConditions())
    wire.network.remember()
    wire.send(2)
    wire.scheduler.run_until(1_000_000)
    first, second = wire.network.past("b", Heartbeat)

    wire.network.replay(first)
    wire.scheduler.run_until(2_000_000)
    wire.network.cut = {("a", "b")}
    wire.network.replay(second)
    wire.scheduler.run_until(3_000_000)
    assert wire.rounds() == [1, 2, 1]
