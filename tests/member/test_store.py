"""The store and its recipes beside an embedded member's state machine."""

import pytest

from quorate import Lock, Unavailable
from tests.member.members import Flags, T, create, running


@pytest.mark.contract("C12")
def test_store_waits_for_the_last_member_of_a_new_cluster_and_then_works_at_every_member(tmp_path):
    members = create(tmp_path, 3, Flags)

    with running(members[:2]):
        members[0].calls.set("dark", True, timeout=T)
        with pytest.raises(Unavailable, match=r"needs feature level 5.*start every member"):
            members[0].put("early", "1", 2)

        with running(members[2:]):
            watch = members[0].watch(prefix="from/", timeout=T)
            for number, member in enumerate(members):
                with Lock(member, "report", ttl=T):
                    member.put(f"from/{number}", "1", T)
                    assert member.local_store.get(f"from/{number}") == b"1"

            assert [watch.next(T).key for _ in members] == [b"from/0", b"from/1", b"from/2"]
            assert (members[1].get("early", T), members[2].calls.all(timeout=T)) == (None, {"dark": True})
