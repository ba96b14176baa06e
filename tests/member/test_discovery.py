"""Replicas that know only a name and a number, over real sockets. tests/kubernetes has a real name server."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate import InvalidConfig, Member, MemberNotReady, Unavailable
from quorate.member.settings import settings_from
from quorate.runtime.this_host import Lookup, find
from quorate.transport_zmq.security.secret import generate
from tests.member.members import bound, line_with
from tests.support.daemons import free_ports
from tests.support.waiting import until

pytestmark = pytest.mark.contract("M22", "M23")

PATIENCE_S = 60


class Service:
    """Replicas at the same port of different loopback addresses."""

    def __init__(self, folder):
        self.hosts = {}
        self.members = {}
        self.secret = generate()
        self._folder = folder
        (self.port,) = free_ports(1)

    def start(self, name, number, is_listed=True, **settings):
        host = f"127.0.0.{number}"
        if is_listed:
            self.hosts[name] = host
        shared = {"discover": f"web:{self.port}", "replicas": 3, "secret": self.secret, "election_timeout_ms": 1000}
        own = {"name": name, "listen": f"{host}:{self.port}", "data_dir": self._folder / name}
        member = self.members[name] = Member(**{"wait_ready": False, "join": "auto"} | shared | own | settings)
        member.start()
        return member

    def run(self, **numbers):
        for member in [self.start(name, number) for name, number in numbers.items()]:
            member.wait_until_ready(PATIENCE_S)

    def stop(self, *names):
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(Member.close, [self.members.pop(name) for name in names]))
        self.hosts = {name: host for name, host in self.hosts.items() if name not in names}


@pytest.fixture
def service(tmp_path, monkeypatch):
    service = Service(tmp_path)
    monkeypatch.setattr("quorate.runtime.this_host.find", lambda name: Lookup(name, list(service.hosts.values())))
    yield service
    service.stop(*service.members)


def wait_for_reason(member, text):
    until(lambda: text in (member.why_not_ready or ""), text)


def test_state_outlives_every_replica_and_every_address(service):
    service.run(a=2, b=3, c=4)
    service.members["a"].put("orders", "42")

    service.run(d=5, e=6, f=7)
    service.stop("a", "b", "c")
    service.stop("d")
    service.run(g=5)  # at the address of a voter that is gone
    service.stop("e", "f", "g")
    service.run(e=12, f=5, g=14)
    service.run(a=15)  # none of the addresses in its log is of use

    assert [member.get("orders") for member in service.members.values()] == 4 * [b"42"]


@pytest.mark.contract("M24")
def test_writes_pause_on_one_replica_and_resume_with_the_next(service):
    service.run(a=2, b=3, c=4)
    last = service.members["a"]
    last.put("orders", "42")

    service.stop("b", "c")

    wait_for_reason(last, "writes are paused until 2 replicas have a seat")
    with pytest.raises(Unavailable, match="start more replicas"):
        last.put("orders", "43", timeout=0.5)
    service.run(d=5)
    assert service.members["d"].cas("orders", "42", "44", timeout=PATIENCE_S)


def test_start_outlasts_its_timeout_while_the_replica_waits_for_init(service, logged):
    settings = {"join": None, "wait_ready": True, "start_timeout": 2, "election_timeout_ms": 500}
    with ThreadPoolExecutor(1) as pool:
        starting = pool.submit(service.start, "a", 2, **settings)
        assert "run `quorate init` once" in line_with(logged, "it waits for a command")

        with pytest.raises(TimeoutError):
            starting.result(3)

        service.stop("a")


def test_process_that_the_name_does_not_list_serves_calls_without_a_seat(service):
    service.start("a", 2, replicas=1, election_timeout_ms=500).wait_until_ready(PATIENCE_S)

    shell = service.start("shell", 3, is_listed=False, replicas=1, wait_ready=True, election_timeout_ms=500)

    shell.put("orders", "42")
    assert "Give a one-off process QUORATE_GUEST=1" in shell.why_not_ready
    service.stop("a")
    wait_for_reason(shell, "run `quorate recover`")


def test_replica_joins_under_another_name_only_if_it_declares_the_former(service):
    service.start("a", 2, replicas=1).wait_until_ready(PATIENCE_S)
    service.members["a"].put("orders", "42")

    renamed = {"replicas": 1, "discover": f"shop:{service.port}", "join": None}
    wait_for_reason(service.start("b", 3, **renamed), f"QUORATE_FORMER_DISCOVER=web:{service.port}")
    service.stop("b")

    service.start("b", 3, former_discover=f"web:{service.port}", **renamed).wait_until_ready(PATIENCE_S)
    service.stop("a")

    assert service.members["b"].cas("orders", "42", "43", timeout=PATIENCE_S)


def test_replica_beyond_the_limit_says_what_to_do(service, monkeypatch):
    for module in ("quorate.raft.membership", "quorate.runtime.membership.joining"):
        monkeypatch.setattr(f"{module}.MAX_MEMBERS", 2)
    service.start("a", 2, replicas=1).wait_until_ready(PATIENCE_S)
    service.start("b", 3, replicas=1).wait_until_ready(PATIENCE_S)

    last = service.start("c", 4, replicas=1)

    wait_for_reason(last, "it waits for a member to leave: a cluster has at most 64 members")
    service.stop("b")
    last.wait_until_ready(PATIENCE_S)


@pytest.mark.parametrize(
    ("code", "remedy"), [(socket.EAI_AGAIN, "check this host's DNS"), (socket.EAI_NONAME, "for a typo")]
)
def test_dead_name_server_is_told_from_a_wrong_name(monkeypatch, code, remedy):
    def fail(*_, **__):
        raise socket.gaierror(code, "failed")

    monkeypatch.setattr(socket, "getaddrinfo", fail)

    assert remedy in find("web").problem


@pytest.mark.parametrize(
    ("canonical", "name"), [("web.staging.svc.", "web.staging.svc"), ("host-7.example", "web"), ("", "web")]
)
def test_name_of_a_service_includes_its_search_domain_but_no_alias(monkeypatch, canonical, name):
    answer = [(socket.AF_INET, socket.SOCK_STREAM, 0, canonical, ("127.0.0.2", 0))]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: answer)

    assert find("Web") == Lookup(name, ["127.0.0.2"])


def test_two_seats_get_a_warning_whose_remedy_works(service, logged):
    for member in [service.start(name, number, replicas=2) for name, number in (("a", 2), ("b", 3))]:
        member.wait_until_ready(PATIENCE_S)
    service.members["a"].put("orders", "42")
    assert "Set QUORATE_REPLICAS=3 on all replicas" in line_with(logged, "replicas is 2, which survives no failure")

    service.stop("a", "b")
    service.run(a=2, b=3, c=4)
    bound(service.members["c"], "a", "b", "c")
    service.stop("a")

    assert service.members["c"].cas("orders", "42", "43", timeout=PATIENCE_S)


def test_replica_with_another_secret_counts_as_silent(service):
    first = service.start("a", 2, replicas=1)
    service.start("b", 3, replicas=1, secret=generate())

    with pytest.raises(MemberNotReady):
        first.wait_until_ready(3)

    wait_for_reason(first, f"but 127.0.0.3:{service.port} did not; each must be a replica with the same secret")
    service.stop("b")
    first.wait_until_ready(PATIENCE_S)


def test_peer_with_another_name_is_named(service):
    service.start("web-1", 2, replicas=1).wait_until_ready(PATIENCE_S)
    settings = {"peers": {"web": f"127.0.0.2:{service.port}"}, "advertise": f"127.0.0.3:{service.port}"}

    second = service.start("web-2", 3, discover=None, **settings)

    wait_for_reason(second, "is called web-1, not web")
    service.stop("web-2")
    service.start("web-2", 3, replicas=1).wait_until_ready(PATIENCE_S)


@pytest.mark.parametrize("host", ["127.0.0.1", "[::1]"])
def test_three_variables_are_enough_and_the_stored_name_outlives_the_host(tmp_path, monkeypatch, host):
    service = Service(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("QUORATE_DISCOVER", f"{host}:{service.port}")
    monkeypatch.setenv("QUORATE_REPLICAS", "1")
    monkeypatch.setenv("QUORATE_JOIN", "auto")
    monkeypatch.setenv("QUORATE_SECRET", service.secret)
    name = socket.gethostname()
    with Member(election_timeout_ms=500) as member:
        member.put("orders", "42")

    monkeypatch.setattr(socket, "gethostname", lambda: "another-container")

    with Member(election_timeout_ms=500) as member:
        assert (member.name, member.get("orders")) == (name, b"42")


@pytest.mark.parametrize(("join", "may_bootstrap"), [(None, False), (True, False), ("auto", True)])
def test_replicas_bootstrap_by_themselves_only_with_an_explicit_auto(join, may_bootstrap):
    settings = settings_from(None, {"discover": "web:7101", "replicas": 3, "join": join}, environment={})

    assert (settings.join, settings.may_bootstrap) == ("auto", may_bootstrap)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"discover": "web"}, "for example web:7101"),
        ({"discover": ""}, "for example web:7101"),
        ({"replicas": "three"}, "an integer"),
        ({"replicas": None}, "the number of voters"),
        ({"peers": "a=h:1"}, "does not work with peers"),
        ({"join": False}, "does not work with join"),
        ({"witness": True}, "does not work with witness"),
        ({"key_file": "key", "allow_list": "list"}, "QUORATE_SECRET"),
    ],
)
def test_mistake_in_the_settings_is_named(settings, message):
    with pytest.raises(InvalidConfig, match=message):
        settings_from(None, {"discover": "web:7101", "replicas": 3} | settings, environment={})
