"""A command that runs its host's member after a full stop. tests/django_app has whole sites."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from quorate import Machine, QuorateError, Unavailable
from quorate.actors.runtime import background
from quorate.raft.features import FEATURE_LEVEL, MIN_LEVEL
from quorate.runtime.this_host import Lookup
from quorate.transport_zmq.security.secret import generate
from tests.member.members import QUICK, T, bound, configuration_of, free_peers, ready, runtime_of, says
from tests.member.stand_ins import NEW, OLD, STRAY, site, stop
from tests.support.daemons import free_ports
from tests.support.waiting import until

__all__ = ["site"]

pytestmark = pytest.mark.contract("J1")
extended = pytest.mark.extended


def code_in_force(member):
    return background.call(lambda: runtime_of(member).node.release["code"])


def stay_for_some_elections():
    """Give a stand-in the time to do what it must not."""
    time.sleep(5 * QUICK["election_timeout_ms"] / 1000)


def test_code_of_a_command_never_comes_into_force(site):
    (server,) = site.create(1, OLD)
    server.calls.add()
    server.put("page", "old", ttl=600)
    server.calls.ring_after(1000)
    code = code_in_force(server)
    stop(server)

    shell = site.command("n1", STRAY)
    assert shell.get("page", T) == b"old"
    shell.put("page", "new", ttl=600, timeout=T)
    with pytest.raises(Unavailable, match="only the store is served; start the servers"):
        shell.calls.add(timeout=1.5)
    until(lambda: shell.local.rings() == [100])
    assert shell.get("page", T) == b"new"
    assert code_in_force(shell) == code
    stop(shell)

    (server,) = site.serve("n1", machine=OLD)
    assert (server.calls.add(), server.calls.rings(), server.get("page")) == (2, [1], b"new")


@extended
def test_server_deploys_the_code_with_which_its_command_has_run_an_alarm(site):
    (server,) = site.create(1, OLD)
    server.calls.add()
    server.calls.ring_after(1000)
    stop(server)

    migrate = site.command("n1", NEW)
    migrate.put("page", "new", timeout=T)
    until(lambda: migrate.local.rings())
    stop(migrate)

    (server,) = site.serve("n1", machine=NEW)
    assert (server.calls.add(), server.calls.rings(), server.get("page")) == (11, [10], b"new")


@extended
def test_command_with_the_code_in_force_may_call_the_machine(site):
    stop(*site.create(1, OLD))

    assert site.command("n1", OLD).calls.add(timeout=T) == 1


@extended
@pytest.mark.parametrize("of_shells", [OLD, NEW, STRAY], ids=["old", "new", "stray"])
def test_server_leads_and_deploys_its_code_with_the_votes_of_shells(site, of_shells):
    servers = site.create(3, OLD)
    servers[0].calls.add()
    servers[0].calls.ring_after(3000)
    code = code_in_force(servers[0])
    stop(*servers)

    shells = [site.command(name, of_shells) for name in ("n1", "n2")]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda shell: shell.put(shell.name, "new", timeout=T), shells))
    for shell in shells:
        until(lambda shell=shell: shell.local.rings())
    assert {code_in_force(shell) for shell in shells} == {code}

    (server,) = site.serve("n3", machine=NEW)
    until(lambda: runtime_of(server).node.leader == "n3")
    assert (server.calls.add(timeout=T), server.get("n1")) == (11, b"new")
    assert server.calls.rings() == ([1] if of_shells is OLD else [10])
    assert shells[0].get("n2", T) == b"new"


@extended
def test_server_that_lags_takes_neither_the_state_of_a_stray_shell_nor_its_own_longer_replay(site):
    first, second, third = site.create(3, OLD)
    stop(third)
    first.calls.add(timeout=T)
    first.calls.ring_after(3000, timeout=T)
    stop(first, second)
    shells = [site.command(name, STRAY) for name in ("n1", "n2")]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda shell: shell.put(shell.name, "new", timeout=T), shells))
    for shell in shells:
        until(lambda shell=shell: shell.local.rings())

    lagging = site.server("n3", NEW)
    says(lagging, "start the server on the host of")
    stop(shells[0])

    ready(site.server("n1", NEW), lagging)
    assert (lagging.calls.add(timeout=T), lagging.calls.rings()) == (11, [10])


@extended
def test_server_gets_the_leadership_for_its_jobs(site):
    stop(*site.create(3))
    shells = [site.command(name) for name in ("n1", "n2")]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda shell: shell.put("page", "new", timeout=T), shells))
    leads = []

    site.server("n3").while_leader(leads.append)

    until(lambda: leads)


@extended
def test_command_completes_the_majority_of_a_server_that_waits(site):
    stop(*site.create(3, OLD))
    server = site.server("n1", NEW)

    site.command("n2", NEW).put("page", "new", timeout=T)

    assert ready(server).calls.add(timeout=T) == 10


@extended
@pytest.mark.parametrize("machine", [None, NEW], ids=["store", "typed"])
def test_command_neither_raises_the_feature_level_nor_adds_a_machine(site, machine):
    (server,) = site.create(1, feature_level=MIN_LEVEL)
    server.put("page", "old")
    until(lambda: background.call(lambda: runtime_of(server).node.session_machine.version.is_agreed))
    stop(server)

    migrate = site.command("n1", machine)
    migrate.put("page", "new", timeout=T)
    stay_for_some_elections()
    assert configuration_of(migrate).feature_level == MIN_LEVEL < FEATURE_LEVEL
    stop(migrate)

    (rolled_back,) = site.serve("n1", feature_level=MIN_LEVEL)
    assert rolled_back.get("page") == b"new"


@extended
def test_command_of_an_older_release_says_why_it_cannot_stand_in_and_uses_a_later_server(site, tmp_path):
    (server,) = site.create(1)
    until(lambda: configuration_of(server).feature_level == FEATURE_LEVEL)
    stop(server)
    shell = site.command("n1", feature_level=MIN_LEVEL)

    with pytest.raises(Unavailable, match=r"this command cannot run it: .*feature level"):
        shell.put("page", "new", timeout=T)

    site.serve("n1")
    until(lambda: shell.ready)
    shell.put("page", "new", timeout=T)


def test_command_never_creates_a_cluster(site, tmp_path):
    site.settings = {"peers": free_peers(1)}

    with pytest.raises(Unavailable, match="on a first deploy, start the servers before this command"):
        site.command("n1").put("page", "new", timeout=T)

    assert not (tmp_path / "n1").exists()


@extended
def test_commands_do_not_complete_a_bootstrap_that_servers_have_begun(site):
    site.settings = {"peers": free_peers(2)}
    for name in ("n1", "n2"):
        stop(site.server(name))

    for shell in [site.command(name) for name in ("n1", "n2")]:
        with pytest.raises(Unavailable, match="it is not part of a cluster"):
            shell.put("page", "new", timeout=T)


class Counter:
    def apply(self, command):
        return b""


@extended
def test_command_does_not_stand_in_with_a_machine_that_is_not_typed(site):
    stop(*site.create(1, Counter))

    with pytest.raises(Unavailable, match="only for a subclass of Machine"):
        site.command("n1", Counter).put("page", "new", timeout=T)


@extended
@pytest.mark.parametrize("kind", ["read", "write"])
def test_idle_shell_leaves_a_stopped_cluster_alone_until_its_next_call(site, kind):
    first, *others = site.create(3)
    stop(first)
    shell = site.command("n1")
    shell.put("page", "old", timeout=T)

    stop(*others)
    stay_for_some_elections()
    site.server("n2")
    stay_for_some_elections()
    assert runtime_of(shell) is None

    if kind == "write":
        shell.put("page", "old", timeout=T)
    assert shell.get("page", T) == b"old"


class Emptied(Machine):
    name = "Till"
    other: int


@extended
@pytest.mark.parametrize("machine", [None, Emptied], ids=["none", "lacks the fields"])
def test_command_whose_class_does_not_fit_harms_nothing(site, machine):
    (server,) = site.create(1, OLD)
    server.calls.add()
    stop(server)
    shell = site.command("n1", machine)

    with suppress(QuorateError):
        shell.put("page", "new", timeout=T)
    stay_for_some_elections()
    stop(shell)

    assert site.serve("n1", machine=OLD)[0].calls.add() == 2


class Migrating(OLD):
    name = "Till"
    version = 2

    def migrate(self, before: int) -> None:
        self.total = -1


@extended
def test_command_does_not_migrate_the_machine(site):
    (server,) = site.create(1, OLD)
    server.calls.add()
    stop(server)

    migrate = site.command("n1", Migrating)
    migrate.put("page", "new", timeout=T)
    stay_for_some_elections()
    stop(migrate)

    assert site.serve("n1", machine=OLD)[0].calls.add() == 2


@extended
def test_command_stays_a_guest_while_other_hosts_serve(site):
    first, *_ = site.create(3)
    stop(first)

    migrate = site.command("n1")
    migrate.put("page", "new", timeout=T)

    assert runtime_of(migrate) is None


@extended
@pytest.mark.parametrize("stops", ["together", "one by one"])
def test_replicas_that_discover_each_other_come_back_at_other_addresses(site, monkeypatch, stops):
    (port,) = free_ports(1)
    hosts = {"a": "127.0.0.2", "b": "127.0.0.3", "c": "127.0.0.4"}
    monkeypatch.setattr("quorate.runtime.this_host.find", lambda name: Lookup(name, list(hosts.values())))
    monkeypatch.setattr("quorate.runtime.this_host.look_up", lambda name: list(hosts.values()))
    site.settings = {"discover": f"web:{port}", "replicas": 3, "secret": generate(), "election_timeout_ms": 1000}
    servers = [site.server(name, listen=f"{host}:{port}", join="auto") for name, host in hosts.items()]
    ready(*servers).put("page", "old", timeout=T)
    bound(servers[0], *hosts)
    for group in [servers] if stops == "together" else [[each] for each in servers]:
        stop(*group)
    hosts |= {"a": "127.0.0.5", "b": "127.0.0.6", "c": "127.0.0.7"}

    def migrate_and_serve(name):
        migrate = site.command(name, listen=f"{hosts[name]}:{port}")
        migrate.put("page", "new", timeout=60)
        migrate.close()
        return site.server(name, listen=f"{hosts[name]}:{port}")

    with ThreadPoolExecutor() as pool:
        servers = list(pool.map(migrate_and_serve, hosts))

    assert ready(*servers).get("page", T) == b"new"
    bound(servers[0], *hosts)
