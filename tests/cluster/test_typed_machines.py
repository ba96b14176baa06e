"""Typed machines on a cluster in this process."""

import gevent
import pytest

from quorate import CommandFailed, InvalidConfig, LocalCluster, Machine, Metrics, WrongMachine, command
from quorate.actors.metrics.node import MAX_NAMES, OTHER
from tests.support.metrics import parsed, value
from tests.support.waiting import T, until
from tests.typed.faulty import Faulty
from tests.typed.machines import Reservation, SoldOut, Stock


def test_proxy_calls_mirror_the_machines_methods():
    with LocalCluster(3, machine=Stock) as cluster:
        stock = Stock.on(cluster)
        assert stock.reserve("ann", count=3, timeout=T) == Reservation(3, "ann")
        with pytest.raises(SoldOut, match="only 7 left"):
            stock.reserve("bob", 8, timeout=T)
        cluster.kill(cluster.wait_for_leader(T))
        assert stock.free(timeout=T) == 7
        assert stock.free(timeout=T, consistency="lease") == 7
        with pytest.raises(InvalidConfig, match="consistency"):
            stock.free(consistency="none")
        with pytest.raises(AttributeError, match="Stock has no command or query 'sell'"):
            _ = stock.sell
        assert {"reserve", "free"} <= set(dir(stock))
        stock.close()
        assert stock.free(timeout=T) == 7, "whoever made the cluster closes it"


def test_proxy_on_a_key_value_cluster_raises_wrong_machine():
    class Tickets(Machine):
        @command
        def take(self) -> None: ...

    with LocalCluster(1) as cluster, pytest.raises(WrongMachine, match=r"replicates KeyValue, .* for Tickets"):
        Tickets.on(cluster).take(timeout=T)


def test_timers_fire_without_commands():
    with LocalCluster(3, machine=Stock) as cluster:
        stock = Stock.on(cluster)
        stock.reserve("ann", for_ms=300, timeout=T)
        while stock.reservation("ann", timeout=T) is not None:
            cluster.sleep(0.1)
        assert stock.free(timeout=T) == 10


def test_caller_can_wait_on_a_query():
    with LocalCluster(3, machine=Stock) as cluster:
        stock = Stock.on(cluster)
        assert stock.reservation.wait("ann", timeout=0.1) is None
        waiting = gevent.spawn(stock.reservation.wait, "ann", timeout=T)
        cluster.sleep(0.1)
        stock.reserve("bob", timeout=T)
        assert not waiting.ready()
        stock.reserve("ann", timeout=T)
        assert waiting.get(timeout=T) == Reservation(1, "ann")


def test_state_is_restored_from_the_directory(tmp_path):
    for left in (9, 8):
        with LocalCluster(1, machine=Stock, directory=tmp_path) as cluster:
            Stock.on(cluster).reserve(f"customer {left}", timeout=T)
            assert Stock.on(cluster).free(timeout=T) == left


def test_machine_methods_named_options_or_call_take_precedence():
    class Own(Machine):
        @command
        def options(self, timeout_s: int) -> int:
            return timeout_s

    with LocalCluster(1, machine=Own) as cluster:
        assert Own.on(cluster).options(3, timeout=T) == 3
        assert Own.on(cluster).call(Own.options, 4, timeout=T) == 4


def test_a_stale_query_needs_no_majority():
    with LocalCluster(3, machine=Stock) as cluster:
        stock = Stock.on(cluster).options(timeout=T)
        assert stock.free() == 10
        cluster.kill("n1")
        cluster.kill("n2")
        assert stock.options(consistency="stale").free() == 10


@pytest.mark.parametrize(("declared", "warnings"), [(1, 1), (2, 0)])
def test_migrate_at_version_1_gets_a_warning(logged, declared, warnings):
    class Tickets(Machine):
        version = declared

        def migrate(self, before): ...

    with LocalCluster(1, machine=Tickets) as cluster:
        cluster.wait_for_leader(T)

    assert sum("migrate never runs" in str(line) for line in logged) == warnings


@pytest.mark.contract("T2")
def test_failed_commands_are_logged_counted_and_trigger_one_snapshot(logged):
    metrics = Metrics()
    with LocalCluster(1, machine=Faulty, metrics=metrics) as cluster:
        for _ in range(20):
            with pytest.raises(CommandFailed):
                Faulty.on(cluster).fail("KeyError", timeout=T)
        until(lambda: value(metrics.text(), "snapshot_taken_total", node="n1"))

        assert value(metrics.text(), "machine_failures_total", node="n1") == 20
        assert "quorate_store_keys" in metrics.text(), "the store beside the machine has metrics"
        assert value(metrics.text(), "snapshot_taken_total", node="n1") <= 2
    (line,) = [str(line) for line in logged if "Faulty failed" in str(line)]
    assert "KeyError: 'private' (fail typed/faulty.py:" in line
    assert "logged once" in line


@pytest.mark.contract("T2")
def test_an_error_in_migrate_refuses_the_start(tmp_path):
    class Second(Stock):
        name, version = "Stock", 2

        def migrate(self, before):
            raise ValueError("halfway")

    with LocalCluster(1, machine=Stock, directory=tmp_path) as cluster:
        Stock.on(cluster).reserve("ann", timeout=T)
    with LocalCluster(machine=Second, directory=tmp_path) as cluster:
        until(lambda: "halfway" in cluster.status()[0].state)


@pytest.mark.contract("M16")
def test_leader_reports_divergence_and_both_members_keep_running():
    metrics = Metrics()
    with LocalCluster(2, machine=Stock, metrics=metrics) as cluster:
        # A first schema after the write would bring a snapshot, which would hand the wrong state to the follower.
        until(lambda: all(cluster.machine(id).__quorate__.schema.is_settled for id in ("n1", "n2")))
        Stock.on(cluster).reserve("ann", timeout=T)
        leader = cluster.wait_for_leader(T)
        cluster.machine(leader).left = 1000
        follower = "n1" if leader == "n2" else "n2"
        cluster.stop(follower)
        cluster.restart(follower)

        until(lambda: any(status.diverged == tuple({"n1", "n2"} - {status.id}) for status in cluster.status()))
        assert value(metrics.text(), "machine_diverged_members", node=cluster.leader()) == 1
        assert all(status.running for status in cluster.status())


# Metrics


def test_metrics_are_recorded_for_each_command():
    metrics = Metrics()
    with LocalCluster(1, machine=Stock, metrics=metrics) as cluster:
        stock = Stock.on(cluster)
        for customer in ("ann", "bob"):
            stock.reserve(customer, timeout=T)
        cluster.propose(b"1 unknown()\x90", T)
        text = metrics.text()
    assert value(text, "machine_command_duration_seconds_count", node="n1", command="reserve") == 2
    assert value(text, "machine_command_duration_seconds_count", node="n1", command="unknown") == 1


class Echo:
    """A machine of bytes whose names have no limit, and which fails to name some."""

    def apply(self, command):
        return command

    def command_name(self, command):
        return command.decode()


@pytest.mark.contract("A4")
def test_long_and_unprintable_names_become_short_printable_labels():
    class Odd(Echo):
        def command_name(self, command):
            return command.decode(errors="surrogateescape")

    metrics = Metrics()
    with LocalCluster(1, machine=Odd, metrics=metrics) as cluster:
        cluster.propose(b"x" * 10_000, T)
        cluster.propose(b"a\xff\n", T)
        names = {dict(labels).get("command") for name, labels in parsed(metrics.text()) if "_command_" in name}

    assert names == {"x" * 100, r"a\udcff\n"}


def test_number_of_command_name_labels_is_limited():
    metrics = Metrics()
    with LocalCluster(1, machine=Echo, metrics=metrics) as cluster:
        for number in range(MAX_NAMES + 5):
            assert cluster.propose(b"%d" % number, T) == b"%d" % number
        assert cluster.propose(b"\xff", T) == b"\xff"
        names = {dict(labels).get("command") for name, labels in parsed(metrics.text()) if "_command_" in name}
    assert len(names) == MAX_NAMES + 1
    assert value(metrics.text(), "machine_command_duration_seconds_count", node="n1", command=OTHER) == 6
