"""Members without a machine get their first in a rolling deploy. `tests/cluster` has the crashes and rollbacks."""

from contextlib import ExitStack, suppress

import pytest
from click.testing import CliRunner

from quorate import Client, KeyValue, Member, Queue
from quorate.cli.commands import call
from quorate.cli.commands.asking import REFUSED
from quorate.errors import NeedsVersion
from tests.member.members import QUICK, Flags, T, free_peers, ready
from tests.support.waiting import until


@pytest.mark.contract("C12")
def test_rolling_deploy_keeps_the_store_and_its_clients(tmp_path):
    addresses = free_peers(4)
    endpoint = addresses.pop("n4")
    members = {}
    ticks = []

    def start(name, machine):
        port = {"client_listen": endpoint} if name == "n1" else {}
        settings = {"peers": addresses, "wait_ready": False, **QUICK, **port}
        member = members[name] = Member(machine, name=name, data_dir=tmp_path / name, **settings)

        @member.every(seconds=1, missed="all")
        def job(tick):
            ticks.append(tick.at.timestamp())

        return stack.enter_context(member)

    def takes_call():
        with suppress(NeedsVersion):
            members["n1"].calls.set("dark", True, timeout=T)
            return True

    with ExitStack() as stack:
        first = ready(*[start(name, None) for name in addresses])
        client = stack.enter_context(Client(endpoint))
        lease = client.grant(600, T)
        item = client.put_item("session", "ann", timeout=T, lease=lease)
        watch = stack.enter_context(client.watch("last"))
        Queue(first, "mail").put("welcome", timeout=T)
        until(lambda: ticks)

        for name in addresses:
            members[name].close()
            member = start(name, Flags)
            member.put(name, "before it is ready", timeout=T)
            ready(member)
            assert member.local_store.get("session") == b"ann"
            if name != "n3":
                assert not takes_call()
        until(takes_call)

        client.put("last", "value", timeout=T)
        assert next(watch).value == b"value"
        client.keep_alive(lease, T)
        with Client(endpoint, machine=KeyValue) as later, Flags.client(endpoint) as flags:
            assert later.prefix("session", timeout=T).items == [item]
            assert flags.get("dark", timeout=T)
        with Queue(members["n2"], "mail").take(T) as mail:
            assert mail.value == "welcome"
        count = len(ticks)
        until(lambda: len(ticks) > count)
    assert len(set(ticks)) == max(ticks) - min(ticks) + 1


@pytest.mark.contract("C12")
def test_json_call_before_the_machine_is_added_is_refused(tmp_path):
    addresses = free_peers(3)
    endpoint = addresses.pop("n3")

    def member(name, machine, **settings):
        settings |= {"peers": addresses, "wait_ready": False, **QUICK}
        return Member(machine, name=name, data_dir=tmp_path / name, **settings)

    with member("n2", None) as other:
        with member("n1", None) as first:
            ready(first, other)
            first.put("key", "value", timeout=T)
        with member("n1", Flags, client_listen=endpoint) as first:
            ready(first)
            ended = CliRunner().invoke(
                call.command, ["set", "dark", "true", "--endpoints", endpoint, "--timeout", str(T)]
            )

    assert ended.exit_code == REFUSED
    assert "as soon as every member has it" in ended.output
