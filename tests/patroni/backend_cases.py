"""The backend's compare-and-set semantics and errors. `test_patroni.py` runs these with Patroni's interpreter."""

import resource

import pytest
from patroni.dcs import get_dcs
from patroni.exceptions import DCSError, PatroniFatalException

from quorate import Member, OutcomeUnknown, Transaction, Unavailable
from tests.patroni.nodes import free_ports, wait_for


@pytest.fixture(scope="module")
def endpoint(tmp_path_factory):
    peer, client = (f"127.0.0.1:{port}" for port in free_ports(2))
    data_dir = tmp_path_factory.mktemp("member")
    with Member(name="n1", peers={"n1": peer}, client_listen=client, data_dir=data_dir, sync="never"):
        yield client


@pytest.fixture
def connect(endpoint, request):
    """Return a function that loads the backend as Patroni does. Each test has a scope of its own."""

    def connect(name, **config):
        defaults = {"scope": request.node.name, "ttl": 600, "retry_timeout": 60, "quorate": {"endpoints": endpoint}}
        backend = get_dcs({"name": name, **defaults, **config})
        request.addfinalizer(backend.close)
        return backend

    return connect


@pytest.fixture
def a(connect):
    return connect("a")


@pytest.fixture
def b(connect):
    return connect("b")


def fail_commits(patch, error):
    """Make every commit raise `error`. Return the list that collects those transactions."""
    transactions = []

    def commit(transaction, timeout):
        transactions.append(transaction)
        raise error

    patch.setattr(Transaction, "commit", commit)
    return transactions


def test_only_the_holder_renews_or_releases_the_leader_key(a, b):
    assert a.attempt_to_acquire_leader()
    cluster = b.get_cluster()
    assert not b.attempt_to_acquire_leader()
    assert not b.take_leader()
    assert not b.update_leader(cluster, None)
    assert not b.delete_leader(cluster.leader)
    assert b.get_cluster().leader.name == "a"

    assert a.update_leader(cluster, None)
    assert a.delete_leader(cluster.leader)
    assert b.attempt_to_acquire_leader()
    assert not a.update_leader(cluster, None)


def test_leader_and_member_keys_expire(a, b):
    assert a.take_leader()
    cluster = a.get_cluster()
    a.set_ttl(1)
    assert a.touch_member({"state": "running"})
    assert a.update_leader(cluster, None)
    wait_for("the keys to expire", lambda: b.get_cluster().leader is None and not b.get_cluster().members)

    a.set_ttl(600)
    assert a.update_leader(cluster, None)  # nobody took the key meanwhile
    assert b.get_cluster().leader.name == "a"


def test_delayed_release_does_not_delete_a_later_leader_key(a, monkeypatch):
    assert a.take_leader()
    cluster = a.get_cluster()
    commit = Transaction.commit
    delayed = []
    with monkeypatch.context() as patch:

        def delete(transaction, key, delete=Transaction.delete):
            fail_commits(patch, OutcomeUnknown("timed out"))
            delayed.append(transaction)
            return delete(transaction, key)

        patch.setattr(Transaction, "delete", delete)
        assert not a.delete_leader(cluster.leader)
    assert a.update_leader(cluster, None)
    commit(*delayed, 60)
    assert a.get_cluster().leader.name == "a"


def test_only_one_node_initializes(a, b):
    assert not a.initialize(create_new=False, sysid="1")
    assert a.initialize()
    assert not b.initialize()
    assert b.get_cluster().initialize == ""
    assert a.initialize(create_new=False, sysid="1")
    assert b.get_cluster().initialize == "1"
    assert a.cancel_initialization()
    assert b.initialize()


@pytest.mark.parametrize("key", ["config", "failover"])
def test_write_with_an_outdated_version_fails(a, key):
    write = getattr(a, f"set_{key}_value")
    assert write('{"member": "a"}')
    version = getattr(a.get_cluster(), key).version
    assert write('{"member": "b"}', version)
    current = getattr(a.get_cluster(), key)
    assert not write('{"member": "c"}', version)
    assert getattr(a.get_cluster(), key) == current


def test_sync_state_returns_the_version_for_the_next_write(a):
    first = a.write_sync_state("a", ["b"], 0)
    second = a.write_sync_state("a", ["c"], 0, first.version)
    assert a.write_sync_state("a", ["d"], 0, first.version) is None
    assert not a.delete_sync_state(first.version)
    assert a.get_cluster().sync == second
    assert a.delete_sync_state(second.version)
    assert a.get_cluster().sync.is_empty


def test_cluster_is_read_back_and_deleted_without_its_neighbor(a, connect, request):
    neighbor = connect("a", scope=request.node.name + "2")
    assert neighbor.take_leader()
    assert a.take_leader()
    assert a.touch_member({"conn_url": "postgres://a/postgres"})
    assert a.set_history_value('[[1, 42, "no recovery target specified"]]')
    assert a.update_leader(a.get_cluster(), 42, failsafe={"a": "http://a"})

    cluster = a.get_cluster()
    assert cluster.leader.conn_url == "postgres://a/postgres"
    assert (cluster.status.last_lsn, cluster.history.lines[0][1], cluster.failsafe) == (42, 42, {"a": "http://a"})
    assert a.delete_cluster()
    assert a.get_cluster().is_empty()
    assert neighbor.get_cluster().leader.name == "a"


def test_citus_coordinator_sees_the_worker_groups(connect):
    coordinator, worker = (connect(f"n{group}", citus={"group": group, "database": "citus"}) for group in (0, 1))
    assert coordinator.take_leader()
    assert worker.take_leader()
    cluster = coordinator.get_cluster()
    assert (cluster.leader.name, list(cluster.workers), cluster.workers[1].leader.name) == ("n0", [1], "n1")
    assert worker.get_mpp_coordinator().leader.name == "n0"


def test_watch_wakes_for_a_new_leader_but_not_for_a_renewal(a, b):
    assert a.take_leader()
    assert b.watch(None, 60)
    cluster = a.get_cluster()
    assert a.update_leader(cluster, 42)
    assert not b.watch(None, 0.3)
    assert a.delete_leader(cluster.leader)
    assert b.watch(None, 60)


@pytest.mark.parametrize("error", [OutcomeUnknown("timed out"), Unavailable("no leader", 1, {})])
def test_failed_call_is_never_a_success(a, monkeypatch, error):
    assert a.take_leader()
    cluster = a.get_cluster()
    with monkeypatch.context() as patch:
        attempts = fail_commits(patch, error)
        assert not a.touch_member({})
        assert not a.set_config_value("{}")
        assert a.write_sync_state("a", None, 0) is None
        assert len(attempts) == 1  # waiting for more timeouts would delay the demotion
        assert not a.take_leader()
        assert not a.delete_leader(cluster.leader)
        with pytest.raises(DCSError):
            a.update_leader(cluster, None)
        with pytest.raises(DCSError):
            a.attempt_to_acquire_leader()
    a.get_cluster()
    assert a.touch_member({})


def test_member_without_a_majority_starts_but_cannot_read(connect, tmp_path):
    peers = {name: f"127.0.0.1:{port}" for name, port in zip("abc", free_ports(3), strict=True)}
    alone = connect("a", retry_timeout=0.2, quorate={"peers": peers, "data_dir": tmp_path})
    with pytest.raises(DCSError):
        alone.get_cluster()


def test_misspelled_setting_stops_patroni(connect):
    with pytest.raises(PatroniFatalException, match="did you mean 'data_dir'"):
        connect("a", quorate={"datadir": "data"})


def test_failed_member_stops_patroni(connect, tmp_path):
    backend = connect("a", quorate={"peers": {"a": f"127.0.0.1:{free_ports(1)[0]}"}, "data_dir": tmp_path})
    assert backend.take_leader()
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        assert not backend.touch_member({})
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)

    with pytest.raises(PatroniFatalException, match="member a has failed"):
        backend.get_cluster()
