"""`Client`, `AsyncClient` and `LocalCluster` offer the same calls under the same names."""

import inspect

import pytest

from quorate import AsyncClient, AsyncClusterAdmin, Client, ClusterAdmin, LocalCluster


def methods(kind):
    return {name: method for name, method in inspect.getmembers(kind, inspect.isfunction) if name[0] != "_"}


def parameters(method):
    return [(each.name, each.kind, each.default) for each in inspect.signature(method).parameters.values()]


@pytest.mark.parametrize(
    ("blocking", "asynchronous", "only_blocking"),
    [(Client, AsyncClient, {"check_thread", "pipeline", "run_here"}), (ClusterAdmin, AsyncClusterAdmin, set())],
)
def test_blocking_and_async_signatures_match(blocking, asynchronous, only_blocking):
    expected = {name: parameters(method) for name, method in methods(blocking).items() if name not in only_blocking}

    assert {name: parameters(method) for name, method in methods(asynchronous).items()} == expected
    assert parameters(asynchronous) == parameters(blocking)


def test_local_cluster_accepts_the_argument_names_of_client():
    local, client = methods(LocalCluster), methods(Client)
    missing = {
        name: set(inspect.signature(client[name]).parameters) - set(inspect.signature(local[name]).parameters)
        for name in client.keys() & local.keys()
    }

    # These arguments describe daemons on a network, which a local cluster does not have.
    assert {name: names for name, names in missing.items() if names} == {"status": {"timeout", "cluster"}}
