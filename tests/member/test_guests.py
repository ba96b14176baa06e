"""Guests, on real sockets. A guest without the members' directories is as good as on another host."""

import asyncio
import json
import queue
import socket
import time
from contextlib import closing

import pytest
import zmq

from quorate import AsyncLock, AsyncMember, Lock, Member, MemberClosed, Queue, ReadFailed, Unavailable, UsageError
from quorate.member.fresh import fresh_state
from quorate.member.guests import sockets
from quorate.transport_zmq.security.keys import KeyPair
from quorate.transport_zmq.security.secret import generate
from quorate.transport_zmq.sockets.address import Address
from tests.member.members import QUICK, Flags, T, configuration_of, free_peers, line_with, peers_of, runtime_of
from tests.member.programs import run_program
from tests.member.workers import TALLY, Worker
from tests.support.daemons import CHECKOUT
from tests.support.waiting import until

pytestmark = pytest.mark.contract("H14")

SECRET = generate()


def guest_port_of(member):
    return sockets.guest_address(Address.parse(peers_of(member)[member.name]))


def host_of(guest):
    return guest._lifecycle.process.attachment.member


def test_guest_with_a_replicas_settings_has_the_whole_api_and_leaves_only_its_writes(start, tmp_path):
    first, *_ = start(3, Flags, secret=SECRET)
    settings = {"name": "n4", "peers": peers_of(first), "data_dir": tmp_path / "n4", "join": "auto"}
    guest = Member(Flags, guest=True, secret=[generate(), SECRET], **settings)
    large = bytes(range(256)) * 4000

    with guest:
        assert guest.local.get("dark") is None
        guest.calls.set("dark", True)
        assert guest.local.get("dark") is True
        with Lock(guest, "migration", ttl=10):
            guest.put("large", large, timeout=T)
        assert guest.get("large", T) == guest.local_store.get("large") == large
        Queue(guest, "mail").put("hello")
        assert len(guest.status(cluster=True)) == 3
        until(lambda: guest.ready and 0 <= guest.staleness_s < 1)
        with pytest.raises(UsageError, match="a guest is not a member"):
            guest.leave()

    assert first.calls.get("dark") is True
    assert sorted(configuration_of(first).members) == ["n1", "n2", "n3"]
    assert not (tmp_path / "n4").exists()
    with pytest.raises(MemberClosed):
        guest.get("large")
    with guest:
        assert guest.calls.get("dark") is True


def test_async_guest_connects_at_its_first_use_with_or_without_a_start(start):
    (member,) = start(1, Flags)
    guest = AsyncMember(Flags, guest=True, peers=peers_of(member))

    async def unstarted():
        async with AsyncLock(guest, "migration", ttl=10):
            await guest.calls.set("dark", True)
        await guest.close()

    async def subscribed():
        answers = asyncio.Queue()
        guest.on_change(Flags.get, "dark")(answers.put)
        async with guest:
            return await asyncio.wait_for(answers.get(), T)

    asyncio.run(unstarted())
    assert asyncio.run(subscribed()) is True


def test_guest_moves_on_when_its_member_leaves_even_if_it_lists_no_other(start):
    first, second, _ = start(3, Flags)
    answers = queue.Queue()

    with Member(Flags, guest=True, peers={"n1": peers_of(first)["n1"]}) as guest:
        guest.on_change(Flags.get, "dark")(answers.put)
        assert answers.get(timeout=T) is None
        with Lock(guest, "migration", ttl=T) as held:
            first.leave(T)
            guest.put("after", "1", timeout=T)
            second.calls.set("dark", True)

            assert answers.get(timeout=T) is True
            assert not held.lost
            assert host_of(guest) != "n1"


def test_guest_needs_only_the_name_to_discover_and_the_secret(start, monkeypatch, tmp_path):
    (member,) = start(1, secret=SECRET)
    port = Address.parse(peers_of(member)["n1"]).port
    monkeypatch.chdir(tmp_path)
    for name, value in {"DISCOVER": f"localhost:{port}", "REPLICAS": "3", "SECRET": SECRET, "GUEST": "1"}.items():
        monkeypatch.setenv(f"QUORATE_{name}", value)

    with Member() as guest:
        guest.put("key", "value", timeout=T)

    assert [each.name for each in tmp_path.iterdir()] == ["n1"]


def test_guest_that_exits_closes_its_session(start, tmp_path):
    (member,) = start(1)

    run_program(
        tmp_path, f"import quorate; quorate.Member(guest=True, peers={peers_of(member)}).put('a', 'b', timeout=30)"
    )

    assert member.get("a") == b"b"
    until(lambda: not runtime_of(member).node.session_machine._table)


def test_guest_attaches_on_its_host_runs_no_job_and_never_takes_over(tmp_path):
    directory = {"data_dir": str(tmp_path / "data")}
    settings = {"name": "n1", "peers": free_peers(1), **directory, **QUICK}
    with (
        closing(Worker(tmp_path / "owner.log", TALLY, settings)) as owner,
        closing(Worker(tmp_path / "guest.log", TALLY, {"guest": True, **directory})) as guest,
    ):
        owner("member.start()")
        guest("member.while_leader(job) and None")
        assert guest("member.calls.add(), member.local.total()") == (1, 1)
        assert guest("member.is_leader, leads") == (False, [])

        owner("member.close()")
        assert "no member runs in its data_dir" in guest("member.get('key', timeout=0.5)")
        owner("member.start()")
        assert guest("member.calls.add()") == 2


def test_guest_without_settings_starts_nothing(tmp_path):
    source = """
import os, quorate
os.environ["QUORATE_GUEST"] = "1"
with quorate.Member() as member:
    member.while_leader(print)
    member.every(seconds=1)(print)
    quorate.Lock(member, "lock"), quorate.Queue(member, "queue"), member.failure, member.is_leader, repr(member)
    print(len(os.listdir("/proc/self/task")), os.listdir())
"""
    assert run_program(tmp_path, source) == "1 []\n"


@pytest.mark.parametrize("has_peers", [False, True])
def test_with_nobody_to_reach_a_call_fails_promptly_and_says_why(has_peers):
    reason = "connection refused" if has_peers else "give it the replicas' settings"
    began_s = time.monotonic()

    with Member(guest=True, peers=free_peers(2) if has_peers else None) as guest:
        with pytest.raises(Unavailable, match=reason):
            guest.put("key", "value", timeout=2 * T)
        with pytest.raises(ReadFailed, match=reason):
            guest.local.get("key")
        assert reason in guest.why_not_ready

    assert time.monotonic() - began_s < T


@pytest.mark.parametrize("secret", [None, generate()], ids=["none", "another"])
def test_guest_without_the_secret_opens_no_port(start, secret):
    (member,) = start(1, secret=SECRET)

    with (
        Member(guest=True, peers=peers_of(member), secret=secret) as guest,
        pytest.raises(Unavailable, match="another secret" if secret else "set QUORATE_SECRET"),
    ):
        guest.get("key", T)

    socket.create_server(guest_port_of(member)).close()


def test_misspelt_variable_gets_a_warning(monkeypatch, caplog, tmp_path):
    monkeypatch.setenv("QUORATE_GEST", "1")

    Member(dev=True, data_dir=tmp_path)

    until(lambda: "unknown environment variable QUORATE_GEST; did you mean QUORATE_GUEST?" in caplog.text)


def test_open_guest_port_needs_the_secret_too(start, monkeypatch):
    (member,) = start(1, secret=SECRET)
    with Member(guest=True, peers=peers_of(member), secret=SECRET) as guest:
        guest.get("key", T)

    async def skip_knock(*_):
        return True

    monkeypatch.setattr(sockets._Knock, "send", skip_knock)
    with Member(guest=True, peers=peers_of(member)) as guest, pytest.raises(Unavailable, match="guest port"):
        guest.get("key", T)


def test_guest_follows_a_rotation_of_the_secret(start, tmp_path):
    file = tmp_path / "secret"
    new = generate()
    file.touch(0o600)
    file.write_text(f"{SECRET},{new}")
    (member,) = start(1, secret_file=file)

    with Member(guest=True, peers=peers_of(member), secret_file=file) as guest:
        guest.put("key", "value", timeout=T)
        attachment = guest._lifecycle.process.attachment
        old_pipe = attachment.pipe
        file.write_text(new)
        until(lambda: attachment.pipe is not old_pipe)

        assert guest.get("key", T) == b"value"


def test_guest_may_use_a_members_key_file(start, tmp_path, logged):
    files = {"key_file": tmp_path / "key", "allow_list": tmp_path / "allowed"}
    keys = KeyPair.generate()
    keys.save(files["key_file"])
    files["allow_list"].write_text(f"n2 peer {KeyPair.generate().public}\nn1 peer {keys.public}\n")
    (member,) = start(1, **files)

    with Member(guest=True, peers=peers_of(member), **files) as guest:
        guest.put("key", "value", timeout=T)

    assert not [line for line in logged if "does not allow" in line]


def test_taken_guest_port_troubles_only_guests(start, logged):
    (member,) = start(1)
    address = guest_port_of(member)

    with Member(guest=True, peers=peers_of(member)) as guest:
        with (
            socket.create_server(address),
            pytest.raises(Unavailable, match=f"port {address.port} cannot be reached; check that no firewall"),
        ):
            guest.get("key", T)
        line_with(logged, "cannot serve a guest")
        member.put("key", "value")

        guest.wait_until_ready(T)
        assert guest.get("key") == b"value"


def test_guest_says_why_a_member_turns_it_away(launch):
    peers = free_peers(3)
    launch("n1", peers)

    with Member(guest=True, peers=peers) as guest:
        until(lambda: "member n1 is not ready: it bootstraps a cluster only when" in guest.why_not_ready)


def test_lone_guest_in_dev_mode_runs_the_member(tmp_path):
    with Member(Flags, guest=True, dev=True, data_dir=tmp_path / "data") as guest:
        assert not (tmp_path / "data").exists()
        assert guest.local.get("dark") is None
        guest.calls.set("dark", True)
        assert guest.local.get("dark") is True


@pytest.mark.parametrize("kind", [Member, AsyncMember])
def test_fixture_gives_a_guest_a_new_cluster_for_each_test(kind):
    guest = kind(Flags, guest=True)

    for _ in range(2):
        with fresh_state(guest):
            assert guest.local.all() == {}


def test_member_admits_a_guest_that_sends_the_golden_frames(start):
    golden = json.loads((CHECKOUT / "tests/golden/guest_1.json").read_text())
    frames = {name: bytes.fromhex(text) for name, text in golden["frames"].items()}
    (member,) = start(1, insecure_bind=True)
    host, port = Address.parse(peers_of(member)["n1"])

    with zmq.Context() as context, context.socket(zmq.PUSH) as knocker, context.socket(zmq.DEALER) as guest:
        guest.linger = 0
        guest.rcvtimeo = int(1000 * T)
        knocker.connect(f"tcp://{host}:{port}")
        knocker.send(frames["knock"])
        guest.connect(f"tcp://{host}:{port + golden['port_offset']}")
        guest.send(frames["knock"])
        guest.send(frames["visit"])
        assert guest.recv() == frames["admitted"]
        guest.send(frames["enter"])
        assert b"welcome" in guest.recv()
        guest.send(b"\xc1")  # not msgpack
        until(lambda: guest.recv() == frames["end"])  # after what the member has already sent
