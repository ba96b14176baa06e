"""State-space reductions (equal members, renamed nodes, dropped messages) must not hide any reachable state."""

import pytest

from quorate.transport_sim.explore.space import Space
from quorate.transport_sim.explore.turn import SMALLEST_MESSAGE
from quorate.transport_sim.explore.walk import Walk
from quorate.transport_sim.explore.world import Worlds
from tests.transport_sim.explore.worlds import TWO_NODES, bounds, walk_all


@pytest.fixture(scope="module")
def two_nodes():
    worlds = Worlds(Space(TWO_NODES))
    return worlds, walk_all(worlds)


@pytest.fixture(scope="module")
def three_nodes():
    worlds = Worlds(Space(bounds(nodes=3, max_terms=1, max_timeouts=2, append_entries=1)))
    return worlds, walk_all(worlds, most=60_000)


@pytest.mark.extended
def test_states_that_differ_only_in_node_names_are_merged(two_nodes):
    worlds, seen = two_nodes
    digests = {worlds.digest(world) for world in seen}

    reduced = Walk(TWO_NODES).run()
    full = Walk(TWO_NODES, symmetric=False).run()

    assert full.complete and reduced.complete
    assert full.states == len(seen)
    assert reduced.states == len(digests)
    assert len(seen) / 2 <= len(digests) < len(seen)


@pytest.mark.parametrize("explored", ["two_nodes", "three_nodes"])
@pytest.mark.extended
def test_core_transitions_do_not_depend_on_node_names(explored, request):
    worlds, _ = request.getfixturevalue(explored)
    space = worlds.space
    hashes = {number: space.symmetry.each(value) for number, value in space.hashes.items()}
    compared = 0
    for number, part in space.members.items():
        for code, transition in part.transitions.items():
            inputs = hashes[code] if code >= SMALLEST_MESSAGE else [code] * len(hashes[number])
            for way, (renamed, given) in enumerate(zip(hashes[number], inputs, strict=True)):
                other = space.members.get(renamed)
                if way == 0 or other is None or given not in other.transitions or not transition.member:
                    continue
                compared += 1
                assert other.transitions[given].member == hashes[transition.member][way]
                assert sorted(other.transitions[given].sent) == sorted(hashes[one][way] for one in transition.sent)
    assert compared > 100


class Doubting(Space):
    """A space that keeps every member which it takes for one that it knows, to ask it the same."""

    def __init__(self, within):
        super().__init__(within)
        self.taken_for = {}

    def add_member(self, member):
        number = super().add_member(member)
        if self.members[number].member is not member:
            self.taken_for.setdefault(number, []).append(member)
        return number


@pytest.mark.parametrize(
    "within",
    [
        bounds(nodes=2, max_terms=2, max_timeouts=2, max_commands=1),
        bounds(nodes=2, max_heartbeats=2, max_crashes=1),
        bounds(nodes=3, max_terms=2, max_timeouts=2, max_heartbeats=2, max_commands=1, max_crashes=1, past_terms=1),
    ],
    ids=["commands", "crashes", "past"],
)
@pytest.mark.extended
def test_member_states_treated_as_equal_have_the_same_transitions(within):
    space = Doubting(within)
    walk_all(Worlds(space), most=20_000)
    compared = 0
    for number, twins in list(space.taken_for.items()):
        known = space.members[number]
        for twin in twins[:: len(twins) // 4 + 1]:
            for code, transition in list(known.transitions.items()):
                other = space._compute(number, twin, code)
                compared += 1
                assert (other.member, other.sent, other.change) == (
                    transition.member,
                    transition.sent,
                    transition.change,
                )
    assert compared > 1000


@pytest.mark.extended
def test_message_delay_covers_every_state_reachable_by_message_loss():
    found = []
    for drops in (0, 2):
        worlds = Worlds(Space(bounds(nodes=2, max_timeouts=2, max_crashes=1, max_drops=drops)))
        histories, members = worlds.space.histories, worlds.space.members
        seen = set()
        for world in walk_all(worlds):
            past = histories[world[2]].history
            seen.add((world[:2], past.spent[:4], past.elected, past.committed, past.committed_in))
        found.append(seen)
        assert len(members) > 100

    assert found[0] == found[1]
