"""A copy of a member's directory runs at another address, or takes the place of the original."""

import shutil

import pytest

from quorate.actors.address_book import AddressBook
from quorate.runtime.membership.joining import Joining
from tests.member.members import T, bound, configuration_of, free_peers, peers_of, ready, says
from tests.support.waiting import until

pytestmark = pytest.mark.contract("M21")

REFUSED = "move the member's data directory aside"


@pytest.fixture
def story(launch, tmp_path, steady_leader):
    """Three members, of which n3 has acknowledged more than its `copy` holds; and peers in which n3 is elsewhere.

    Only the leader that got an acknowledgement can miss it, so n1 leads throughout.
    """
    peers = free_peers(4)
    elsewhere = peers.pop("n4")
    first = ready(launch("n1", {"n1": peers["n1"]}))
    second = ready(launch("n2", peers, join=True, election_timeout_ms=600_000))
    third = ready(launch("n3", peers, join=True))
    third.close()
    shutil.copytree(tmp_path / "n3", tmp_path / "copy")
    third.start()
    second.close()
    first.put("k", "acknowledged by n3", timeout=T)
    third.close()  # n2 would vote for it, until it has heard from n1
    for member in (second, third):
        member.start()
        ready(member)
    return first, second, third, {**peers, "n3": elsewhere}


def assert_counts(first, second, third):
    bound(ready(third), "n1", "n2", "n3")
    second.close()
    first.put("k", "with two", timeout=T)
    until(lambda: third.local_store.get("k") == b"with two")


def test_copy_is_ignored_while_the_original_runs(story, launch, tmp_path, monkeypatch):
    first, second, third, moved = story
    before, heard, hear = configuration_of(first), [], AddressBook.hear

    def record(book, sender, address, *arguments, **keywords):
        heard.append((book.member, address))
        return hear(book, sender, address, *arguments, **keywords)

    monkeypatch.setattr(AddressBook, "hear", record)
    copy = launch("n3", moved, data_dir=tmp_path / "copy")
    until(lambda: heard.count(("n1", moved["n3"])) >= 5)
    assert not copy.ready
    copy.close()

    after = configuration_of(first)
    assert (after.addresses, after.incarnations) == (before.addresses, before.incarnations)
    assert_counts(first, second, third)


def test_original_returns_by_itself_after_a_copy_took_its_place(story, launch, tmp_path, logged):
    first, second, third, moved = story
    third.close()
    copy = launch("n3", moved, data_dir=tmp_path / "copy")
    says(copy, REFUSED)
    copy.close()

    third.start()

    assert_counts(first, second, third)
    assert any("n3 has all the entries that were missing on a copy" in line for line in logged)


@pytest.mark.parametrize("is_elsewhere", [False, True], ids=["same address", "elsewhere"])
def test_directory_that_was_rolled_back_stays_out(story, launch, tmp_path, monkeypatch, is_elsewhere):
    first, _, third, moved = story
    before = bound(first, "n1", "n2", "n3")["n3"]
    third.close()
    copy = launch("n3", moved if is_elsewhere else peers_of(third), data_dir=tmp_path / "copy", join="auto")
    says(copy, REFUSED)
    copy.close()

    decisions, must_join = [], Joining._must_join

    async def record(joining):
        is_informed = joining._other_disk
        decision = await must_join(joining)
        decisions.extend([decision] if is_informed or decision else [])
        return decision

    monkeypatch.setattr(Joining, "_must_join", record)
    copy.start()

    assert not any(until(lambda: decisions))
    says(copy, REFUSED)
    assert bound(first, "n1", "n2", "n3")["n3"] != before


@pytest.mark.contract("M11")
def test_member_that_really_moves_is_found(story, launch):
    first, second, third, moved = story
    third.close()

    third = launch("n3", moved)

    until(lambda: configuration_of(first).addresses == moved)
    assert_counts(first, second, third)
