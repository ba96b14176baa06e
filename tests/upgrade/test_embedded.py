"""An embedded member joins daemons of the previous release, which cannot serve forwarded calls."""

from contextlib import suppress

import pytest

from quorate import Client, Member, OutcomeUnknown, TransferFailed, TransferRefused, Unavailable
from quorate.transport_zmq.refusal import FRAME_KIND, MALFORMED, VERSION
from tests.member.members import runtime_of
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import T, until


@pytest.mark.contract("H3", "M10")
def test_write_names_the_remedy_while_the_leader_runs_the_previous_release(previous, tmp_path, closing, monkeypatch):
    own, *ports = free_ports(4)
    peers = f"n1=127.0.0.1:{own},old=127.0.0.1:{ports[0]}"
    old = closing(Daemon("old", tmp_path, ports, peers)).start(**previous.launch)
    # The member never campaigns by itself, and elects the other again if that steps down after a stall.
    monkeypatch.setattr("quorate.raft.follower.Follower.hears_leader", lambda self, now: False)
    member = Member(name="n1", peers=peers, data_dir=tmp_path / "n1", election_timeout_ms=600_000, wait_ready=False)

    def refusal():
        with pytest.raises(Unavailable) as caught:
            member.put("k", "refused", timeout=0.5)
        return str(caught.value)

    def takes_over():
        with suppress(TransferRefused, TransferFailed, OutcomeUnknown):  # a transfer has only an election timeout
            client.cluster.transfer_leadership("n1", timeout=T)
        return runtime_of(member).actor.leader == "n1"

    with member, Client(old.client_address) as client:
        client.put("k", "v", timeout=2 * T)
        assert member.get("k", timeout=T) == b"v"
        until(lambda: "if it runs Quorate 0.1, upgrade it, or transfer the leadership" in refusal())

        until(takes_over)

        assert member.cas("k", "v", "w", timeout=T)
    assert [reason for reason in (FRAME_KIND, MALFORMED, VERSION) if reason in old.logged] == []
