"""The ring behaves like the list that it stands for, in fixed memory."""

import os
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.micro.ring import Ring, RingIsFull
from quorate.micro.terms import Terms
from quorate.raft.entries import COMMAND, CONFIGURATION, NOOP, OVERHEAD_BYTES, Entry
from quorate.raft.log import Log
from quorate.raft.membership import Configuration

CONFIGURATION_DATA = Configuration(("a", "b")).encode()
CHECKOUT = Path(__file__).resolve().parents[2]


@pytest.fixture(params=[list, lambda: Ring(1000)], ids=["list", "ring"])
def entries(request):
    return request.param()


def entry(index, size=0, term=1):
    return Entry(index, term, COMMAND if size else NOOP, bytes([index % 251]) * size, 1000 * index)


def test_entry_positions_match_a_list_model(entries):
    expected = [entry(index, index) for index in range(1, 11)]

    entries += expected

    assert len(entries) == 10
    assert list(entries) == expected
    assert [entries[0], entries[-1]] == [expected[0], expected[-1]]
    assert list(entries[3:]) == expected[3:]
    assert list(entries[-2:50]) == expected[-2:]
    assert list(entries[2:8][1:3]) == expected[3:5]
    assert not entries[5:5]


def test_entries_can_be_removed_from_both_ends(entries):
    entries += [entry(index) for index in range(1, 11)]

    del entries[:4]
    del entries[3:]
    entries += (entry(8, 5, term=2),)

    assert list(entries) == [entry(5), entry(6), entry(7), entry(8, 5, term=2)]


def test_emptied_container_accepts_any_next_index(entries):
    entries += [entry(1)]
    del entries[:]
    entries += [entry(40), entry(41)]

    assert not entries[:0]
    assert list(entries) == [entry(40), entry(41)]


def test_out_of_range_position_raises(entries):
    entries += [entry(1)]

    with pytest.raises(IndexError):
        entries[1]


def witnessed(index, term, kind=COMMAND):
    return Entry(index, term, kind, CONFIGURATION_DATA if kind == CONFIGURATION else b"", index)


@given(
    st.lists(
        st.one_of(
            st.tuples(st.just("append"), st.lists(st.sampled_from((COMMAND, COMMAND, CONFIGURATION)), max_size=5)),
            st.tuples(st.sampled_from(("cut", "compact")), st.integers(0, 12)),
        ),
        max_size=60,
    )
)
def test_witness_log_keeps_terms_and_configurations(changes):
    terms, model = Terms(), []
    following = term = 1
    for change, argument in changes:
        if change == "append":
            term += len(argument) % 2
            new = [witnessed(following + position, term, kind) for position, kind in enumerate(argument)]
            terms += new
            model += new
            following += len(new)
        elif change == "cut":
            following -= len(model[argument:])
            del terms[argument:], model[argument:]
        else:
            del terms[:argument], model[:argument]
        expected = [(kept.index, kept.term, kept.kind, kept.data) for kept in model]
        assert [(kept.index, kept.term, kept.kind, kept.data) for kept in terms] == expected
        assert [(kept.index, kept.term) for kept in terms[2:5]] == [place[:2] for place in expected[2:5]]
        again = [(kept.index + more, kept.term, kept.kind) for kept, count in terms.runs() for more in range(count)]
        assert again == [place[:3] for place in expected]


def test_witness_log_memory_does_not_grow_with_entries():
    terms = Terms()
    terms += [witnessed(1, 1), witnessed(2, 1)]
    before = terms.used_bytes

    terms += [witnessed(index, 1) for index in range(3, 5000)]

    assert terms.used_bytes == before
    assert len(list(terms.runs())) == 1


CHANGES = st.lists(
    st.one_of(
        st.tuples(st.just("append"), st.lists(st.integers(0, 120), max_size=5)),
        st.tuples(st.sampled_from(("cut", "compact")), st.integers(0, 12)),
    ),
    max_size=60,
)


@given(capacity_bytes=st.integers(32, 700), changes=CHANGES)
def test_ring_behaves_like_a_bounded_list(capacity_bytes, changes):
    ring, model = Ring(capacity_bytes), []
    following = 1
    for change, argument in changes:
        if change == "append":
            for size in argument:
                new = entry(following, size)
                if sum(kept.size_bytes for kept in [*model, new]) > capacity_bytes:
                    with pytest.raises(RingIsFull):
                        ring += (new,)
                    continue
                ring += (new,)
                model.append(new)
                following += 1
        elif change == "cut":
            following -= len(model[argument:])
            del ring[argument:], model[argument:]
        else:
            del ring[:argument], model[:argument]
        assert list(ring) == model
        assert ring.used_bytes == sum(kept.size_bytes for kept in model)


def test_full_ring_error_names_the_limit():
    ring = Ring(2 * OVERHEAD_BYTES)
    ring += [entry(1), entry(2)]

    with pytest.raises(RingIsFull, match=r"has 64 of 64 bytes, and entry 3 takes 32 more: .* larger capacity_bytes"):
        ring += [entry(3)]


def test_a_log_keeps_its_entries_in_the_ring():
    ring = Ring(1000)
    ring += [entry(index) for index in range(1, 4)]
    log = Log(ring)

    log.append(1, COMMAND, b"four", 4000)

    assert len(ring) == 4
    assert ring[3] == log.entry(4)


APPENDS = """
import gc
from raft.entries import COMMAND, Entry
from micro.ring import Ring

ring = Ring(8192)
for index in range(1, 20001):
    data = bytes(index * 7 % 90)
    while ring.used_bytes + 32 + len(data) > ring.capacity_bytes:
        del ring[:1]
    ring += (Entry(index, 1, COMMAND, data, index),)
print([entry.index for entry in ring], ring[-1].data == data)
"""


def test_ring_handles_20000_appends_in_a_small_heap(micropython):
    done = subprocess.run(
        [*micropython.argv, "-X", "heapsize=64k", "-c", APPENDS], cwd=CHECKOUT, env={**os.environ, "MICROPYPATH": "."},
        capture_output=True, text=True, timeout=60,
    )  # fmt: skip

    assert done.stdout == f"{list(range(19893, 20001))} True\n", done.stderr
