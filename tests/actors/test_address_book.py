"""How a member chooses among configured, committed and reported peer addresses (contract M11)."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.actors.address_book import MAX_PEERS, AddressBook, Entry
from quorate.actors.storage import address_file
from quorate.raft.changes import LEARNER, VOTER
from quorate.raft.membership import Configuration
from quorate.raft.messages import Heartbeat, VoteReply, WrongIncarnation

pytestmark = pytest.mark.contract("M11")

CLUSTER = 77
BOUND = {"a": 1, "b": 2, "c": 3}
OLD = {"a": "old a", "b": "old b", "c": "old c"}
NEW = {"a": "new a", "b": "new b", "c": "new c"}


def configuration(addresses, learners=()):
    voters = tuple(id for id in BOUND if id not in learners)
    return Configuration(voters, learners=learners, addresses=addresses, incarnations=BOUND, cluster=CLUSTER)


def book(told=None, remembered=None, founding=None, log=(OLD,), **more):
    """That of a, which has started with a log."""
    made = AddressBook("a", told, remembered, founding, **more)
    made.begin(configuration(log[-1]), len(log))
    return made


def again(before, told, log=(OLD,)):
    """The book after another start from the same directory."""
    return book(told, address_file.decode(address_file.encode(before.entries)), OLD, log)


def hear(book, **places):
    for id, place in places.items():
        book.hear(id, place, BOUND[id], CLUSTER)


def prove(book, **places):
    for id, place in places.items():
        book.proofs.setdefault(id, {})[place] = BOUND[id]


def places(book):
    return {id: book.addresses(id) for id in "bc"}


def test_only_a_changed_peer_entry_overrides_the_stored_address():
    """As it was when the cluster was founded, which is all that the released program has left behind."""
    moved_since = OLD | {"b": "moved b"}

    assert places(book(OLD, founding=OLD, log=[moved_since])) == {"b": ["moved b"], "c": ["old c"]}
    assert places(book(OLD | {"c": "new c"}, founding=OLD, log=[moved_since])) == {"b": ["moved b"], "c": ["new c"]}
    assert places(book(None, founding=OLD)) == {"b": ["old b"], "c": ["old c"]}
    assert places(book(NEW, log=[{}])) == {"b": ["new b"], "c": ["new c"]}, "restored without addresses"


def test_changed_peer_entry_applies_until_the_new_address_is_committed():
    first = book(NEW, founding=OLD)
    second = again(first, NEW)
    silent = again(second, None)
    assert places(first) == places(second) == places(silent) == {"b": ["new b"], "c": ["new c"]}

    agreed = configuration(NEW)
    assert not second.settle(1, agreed), "it may only be what was agreed on long ago"
    assert second.settle(2, agreed)
    assert not second.settle(2, agreed)
    assert places(again(second, NEW, [OLD])) == {"b": ["old b"], "c": ["old c"]}, "they have returned since"
    assert places(again(second, NEW | {"b": "other b"}, [OLD])) == {"b": ["other b"], "c": ["old c"]}


def test_old_peer_entry_is_used_when_the_log_has_no_address():
    # Seed 26000490: a power loss had taken the entries of the log that had the addresses.
    remembered = {id: Entry(address) for id, address in (OLD | {"d": "old d"}).items()}
    found = book(OLD | {"d": "old d"}, remembered, log=[{"b": "other b"}])

    assert places(found) == {"b": ["other b"], "c": ["old c"]}
    assert found.addresses("d") == [], "it is no member"


def test_address_in_the_log_overrides_the_peer_list_only_once_the_member_confirms_it():
    found = book(NEW, founding=OLD)
    found.follow(configuration(OLD | {"b": "other b"}))
    assert not found.settle(2, configuration(OLD | {"b": "other b"}))
    assert found.addresses("b") == ["new b"]

    hear(found, b="other b")
    assert found.addresses("b") == ["other b", "new b"]
    assert found.settle(2, configuration(OLD | {"b": "other b"}))
    assert found.addresses("b") == ["other b"]


def test_outdated_peer_list_does_not_mislead_a_joining_member():
    joining = AddressBook("a", OLD)
    joining.begin(Configuration.unknown(), 0)
    assert joining.own == "old a", "whoever adds it asks it"

    joining.follow(configuration(NEW))
    assert places(joining) == {"b": ["new b"], "c": ["new c"]}
    assert places(again(joining, OLD, [NEW])) == {"b": ["new b"], "c": ["new c"]}
    assert places(again(joining, OLD | {"b": "other b"}, [NEW])) == {"b": ["other b"], "c": ["new c"]}


def test_member_moved_before_first_contact_advertises_its_new_address():
    """It was added at one address, and starts at another one with a log that is still empty."""
    first = AddressBook("c", {"c": "old c"})
    first.begin(Configuration.unknown(), 0)
    second = AddressBook("c", {"c": "new c"}, address_file.decode(address_file.encode(first.entries)))
    second.begin(Configuration.unknown(), 0)

    before_it_was_added = Configuration(("a", "b"), addresses={"a": "old a", "b": "old b"}, cluster=CLUSTER)
    for index, known in enumerate([before_it_was_added, configuration(OLD)], start=1):
        second.follow(known)
        second.settle(index, known)
        assert second.own == "new c"
    assert second.entries["c"].counts

    second.follow(configuration(NEW))
    assert second.settle(3, configuration(NEW))
    assert second.own == "new c"


def test_member_back_at_its_old_address_ignores_its_interim_address():
    """Its log is behind, so that it receives only now where it was in between."""
    away = book({"a": "new a"}, founding=OLD)
    back = again(away, {"a": "old a"})

    assert back.settle(2, configuration(OLD))
    back.follow(configuration(NEW))
    assert back.own == "old a"
    assert back.settle(3, configuration(NEW))
    assert again(back, {"a": "old a"}, [NEW]).own == "old a", "after another start, too"

    back.follow(configuration(NEW | {"a": "old a"}))
    assert back.settle(4, configuration(NEW | {"a": "old a"}))
    assert not back.entries["a"].counts


def test_unverified_peer_is_contacted_at_every_hinted_address():
    found = book()
    hear(found, b="reported")
    found.passed_on["c"] = {"b": (BOUND["b"], "passed on")}
    assert found.hints("b") == found.addresses("b") == ["reported", "old b", "passed on"]

    prove(found, b="old b")
    assert (found.addresses("b"), found.hints("b")) == (["old b"], ["reported", "old b"])
    assert found.proven() == {"b": (BOUND["b"], "old b")}

    prove(found, b="reported")
    assert found.hints("b") == found.addresses("b") == ["reported"]


def test_verified_and_relayed_addresses_of_another_incarnation_are_ignored():
    found = book()
    hear(found, b="reported")
    found.proofs["b"] = {"old b": 99}
    found.passed_on["c"] = {"b": (99, "passed on")}

    assert found.addresses("b") == ["reported", "old b"]
    assert found.proven() == {}


REFUSAL, REQUEST = WrongIncarnation("a", 1, BOUND["b"]), Heartbeat("a", 1, 1)


def vote_for(incarnation):
    vote = VoteReply("a", 1, True)
    vote.candidate = incarnation
    return vote


def test_replaced_node_receives_only_rejections():
    found = book()
    found.hear("b", "replaced", 99, CLUSTER, leads=True)
    assert (found.addresses("b"), found.has_heard("b"), found.is_replaced("b")) == (["old b"], False, True)
    assert (found.namesake("b", REFUSAL), found.namesake("b", REQUEST)) == ("replaced", "")

    hear(found, b="old b")
    assert (found.namesake("b", REFUSAL), found.namesake("b", vote_for(BOUND["b"]))) == ("replaced", "")
    found.hear("b", "old b", 99, CLUSTER)
    assert found.namesake("b", REFUSAL) == "", "it is answered where the member is"


def test_vote_goes_to_the_requesting_incarnation_despite_an_older_binding():
    found = book()
    hear(found, b="old b")
    found.hear("b", "successor", 99, CLUSTER)

    assert found.namesake("b", vote_for(99)) == "successor"


@pytest.mark.contract("S1")
def test_vote_is_not_routed_to_a_more_recently_seen_incarnation():
    found = book()
    hear(found, b="new b")
    found.hear("b", "old b", 99, CLUSTER)  # replaced, and still at the listed address

    assert found.addresses("b") == ["new b", "old b"]
    assert found.namesake("b", vote_for(BOUND["b"])) == "new b"
    assert found.namesake("b", vote_for(123)) is None


@pytest.mark.contract("S1")
def test_vote_is_not_sent_to_another_incarnation_at_the_same_address():
    found = book()
    found.proofs["b"] = {"old b": BOUND["b"]}
    found.hear("b", "old b", 99, CLUSTER)

    assert found.namesake("b", vote_for(99)) is None


def test_replies_reach_the_leaders_new_incarnation_despite_an_old_binding():
    found = book()
    found.hear("b", "successor", 99, CLUSTER, leads=True)
    hear(found, b="old b")
    prove(found, b="old b")
    found.leader = "b"
    assert found.addresses("b") == ["successor", "old b"]

    found.leader = "c"
    assert found.addresses("b") == ["old b"]


def test_address_reports_from_unknown_nodes_are_bounded_and_expire():
    found = book()
    assert sum(found.hear(f"n{number}", "somewhere", 1, CLUSTER) for number in range(1000)) == MAX_PEERS

    found.follow(configuration(OLD))
    assert not found.has_heard("n0")


def test_lagging_clone_ignores_addresses_later_added_to_the_original_cluster():
    before_c = Configuration(("a", "b"), addresses={"a": "old a", "b": "old b"}, cluster=CLUSTER)
    copy = AddressBook("a", NEW, founding=before_c.addresses)
    copy.begin(before_c, 1)

    copy.settle(2, before_c)
    copy.follow(configuration(OLD))
    assert copy.hints("c") == ["new c"]

    copy.settle(4, before_c.replaced(addresses={"a": "new a", "b": "new b"}))
    assert not copy.entries["c"].counts, "c is not a member of the copy"


def test_cloned_joining_member_ignores_the_original_clusters_addresses():
    original = AddressBook("a", OLD)
    original.begin(Configuration.unknown(), 0)
    copy = AddressBook("a", NEW, original.entries)
    copy.begin(Configuration.unknown(), 0)

    copy.follow(configuration(OLD))

    assert places(copy) == {"b": ["new b"], "c": ["new c"]}


def test_own_address_is_taken_from_the_highest_precedence_source():
    assert book(founding=OLD).own == "old a"
    assert book(OLD, founding=OLD, log=[NEW]).own == "new a"
    assert book(NEW, founding=OLD).own == "new a"
    assert book(NEW, founding=OLD, advertise="told").own == "told"
    removed = book(OLD, founding=OLD)
    removed.listens = "listens"
    removed.follow(Configuration(("b", "c")))
    assert removed.own == "old a", "whoever adds it again asks it"
    joining = AddressBook("a")
    joining.listens = "listens"
    assert joining.own == "listens"


def changes(book, reached=None):
    """Which changes a leader asks for, if it reaches everybody where they say they are."""
    moved = book.moved(reached or (lambda id: book.own if id == "a" else book.addresses(id)[0]))
    return {change.member: (change.part, change.address) for change in moved.changes}


def test_leader_records_all_moved_addresses_in_one_change():
    found = book(NEW, founding=OLD)
    found.follow(configuration(OLD, learners=("c",)))
    assert changes(found) == {"a": (VOTER, "new a")}, "the others have said nothing"

    hear(found, b="old c", c="old b")
    assert changes(found) == {"a": (VOTER, "new a"), "b": (VOTER, "old c"), "c": (LEARNER, "old b")}
    assert changes(found, lambda id: "old " + id) == {}, "nobody is reached there, nor does it reach itself"


def test_address_report_from_another_cluster_is_not_committed():
    found = book()
    found.hear("c", "elsewhere", BOUND["c"], CLUSTER + 1)

    assert changes(found, lambda id: "elsewhere") == {}


def test_address_already_used_by_another_member_is_never_recorded():
    found = book()
    hear(found, b="old c")
    assert found.moved(lambda id: "old c") == ([], [("b", "old c", "c")])

    hear(found, b="same", c="same")
    assert found.moved(lambda id: "same") == ([], [("b", "same", "c"), ("c", "same", "b")])


ADDRESSES = st.sampled_from(["1", "2", "3", "4", "5", "6"])
ORIGINAL = st.fixed_dictionaries(dict.fromkeys(BOUND, ADDRESSES))
EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("restart"), st.booleans()),
        st.tuples(st.just("hear"), st.sampled_from("bc")),
        st.tuples(st.just("write"), st.sets(st.sampled_from("abc"))),
        st.tuples(st.just("replace"), st.integers(0, 9)),
        st.tuples(st.just("commit"), st.integers(0, 9)),
    ),
    max_size=15,
)


@given(st.lists(ORIGINAL, min_size=1, max_size=4), st.integers(1, 4), ORIGINAL, EVENTS)
def test_clone_with_new_addresses_never_contacts_the_original_cluster(logged, length, told, events):
    """Whatever its log has, and those of the others that were copied with it, and however often it starts."""
    copied = {id: f"copy of {id}" for id in BOUND}
    log = logged[:length]
    original = book(told, founding=log[0], log=log)
    remembered = address_file.decode(address_file.encode(original.entries))

    others = [logged[:length] for length in range(1, len(logged) + 1)]  # whoever leads may have any of these
    committed = 0
    found = book(copied, remembered, log[0], log)
    for event, detail in events:
        if event == "restart":
            found = book(
                copied if detail else None, address_file.decode(address_file.encode(found.entries)), log[0], log
            )
        elif event == "hear":
            hear(found, **{detail: copied[detail]})
        elif event == "write":
            log.append(log[-1] | {id: copied[id] for id in detail})
        elif event == "replace":
            others.append(log)
            log = list(others[detail % len(others)])
        elif event == "commit":
            committed = max(committed, min(detail, len(log) - 1))
            others = [other for other in others if other[: committed + 1] == log[: committed + 1]]
            found.settle(committed + 1, configuration(log[committed]))
        found.follow(configuration(log[-1]))
        assert places(found) == {"b": [copied["b"]], "c": [copied["c"]]}
        assert found.own == copied["a"]


TEXTS = st.text(max_size=20)


@given(st.dictionaries(TEXTS, st.builds(Entry, TEXTS, st.booleans()), max_size=5))
def test_stored_address_book_round_trips(remembered):
    data = address_file.encode(remembered)

    assert address_file.decode(data) == remembered
    assert address_file.decode(data[:-1]) is None
    assert address_file.decode(data[:16] + b"\xff" + data[17:]) is None
    assert address_file.decode(b"") is None


def with_proven_b():
    made = book(OLD)
    hear(made, b="old b")
    prove(made, b="old b")
    return made


@pytest.mark.contract("M21")
def test_second_address_is_ignored_while_the_first_is_proven():
    made = with_proven_b()

    assert not made.hear("b", "copy", BOUND["b"], CLUSTER)

    assert (made.hints("b"), made.doubted) == (["old b"], {"b"})
    assert made.moved(lambda id: "copy").changes == []
    made.proofs["b"].clear()  # the connection is lost
    assert made.hear("b", "copy", BOUND["b"], CLUSTER)
    assert made.hints("b") == ["copy", "old b"]


@pytest.mark.contract("M21")
@pytest.mark.parametrize("evidence", ["leads", "is_answer"])
def test_leader_or_answer_to_a_probe_changes_a_proven_address(evidence):
    made = with_proven_b()

    assert made.hear("b", "new b", BOUND["b"], CLUSTER, **{evidence: True})

    assert (made.hints("b")[0], made.doubted) == ("new b", set())


@pytest.mark.contract("M21")
def test_another_incarnation_is_not_taken_for_a_copy():
    made = with_proven_b()

    made.hear("b", "new b", 99, CLUSTER)

    assert made.is_replaced("b")
    assert (made.hints("b"), made.doubted) == (["old b"], set())
