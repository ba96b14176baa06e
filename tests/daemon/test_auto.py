"""`--join auto`, the default: daemons keep one command line for life."""

import json

import pytest
from click.testing import CliRunner

from quorate import Client, QuorateError, Unavailable
from quorate.cli.main import cli
from tests.daemon.commands import run
from tests.member.members import origin_has
from tests.support.daemon_cluster import Daemons
from tests.support.daemons import FAST
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("M18")


def shown(*flags, **environment):
    arguments = ["config", "show", "--json", *flags, "--name", "n1", "--data-dir", "d1"]
    return CliRunner().invoke(cli, arguments, env={"QUORATE_JOIN": None, **environment})


@pytest.mark.parametrize(
    ("flags", "variable", "in_file", "value", "source"),
    [
        ("--peers n1=h:1", None, None, "auto", "default"),
        ("", None, None, "false", "default"),
        ("--join", None, None, "true", "flag --join"),
        ("--join", "auto", None, "true", "flag --join"),
        ("--join auto", None, None, "auto", "flag --join"),
        ("--join=auto", "false", None, "auto", "flag --join"),
        ("--no-join", "auto", None, "false", "flag --"),
        ("--join --no-join", None, None, "false", "flag --"),
        ("", "auto", "true", "auto", "environment QUORATE_JOIN"),
        ("", None, '"auto"', "auto", "file "),
        ("", None, "true", "true", "file "),
    ],
)
def test_every_spelling_of_join(tmp_path, flags, variable, in_file, value, source):
    file = tmp_path / "node.toml"
    file.write_text(f"join = {in_file}\n" if in_file else "")

    result = shown("--config", str(file), *flags.split(), QUORATE_JOIN=variable)

    assert result.exit_code == 0, result.output
    join = json.loads(result.output)["join"]
    assert join["value"] == value and join["source"].startswith(source)


def test_typo_names_the_values():
    result = shown("--join", "atuo")

    assert result.exit_code == 2
    assert "true, false or auto" in result.output


def test_daemons_wait_for_all_peers_and_one_that_loses_its_disk_replaces_itself(tmp_path, closing):
    spellings = {"n1": ("--join", "auto"), "n2": ("--join=AUTO",), "n3": ()}
    daemons = closing(Daemons(tmp_path, lambda id: (*spellings[id], *FAST)))
    first, _, third = daemons.members.values()
    daemons.start("n1", "n2")
    until(lambda: f"empty: n3 cannot be reached at {third.address}" in first.ask("/readyz")[1], lambda: first.logged)
    until(lambda: "n1 cannot join the cluster yet" in first.logged, lambda: first.logged)

    daemons.start("n3")
    daemons.ready()
    with Client(third.client_address) as client:
        client.put("k", "v", timeout=T)

    daemons.lose_disk("n3")
    daemons.start("n3")
    daemons.ready("n3")
    daemons.kill("n1")

    with Client(third.client_address) as client:
        assert client.cas("k", "v", "its vote counts", T)
    assert "quorate member add" not in daemons.log("n3"), "it needs no operator"


@pytest.mark.contract("M19")
def test_clients_of_a_daemon_that_yields_get_the_remedy_and_it_works(tmp_path, closing):
    daemons = closing(Daemons(tmp_path, FAST))
    first, second, third = daemons.members.values()
    first.start(options=("--peers", f"n1={first.address}"))
    daemons.ready("n1")
    with Client(first.client_address) as client:
        client.put("k", "real", timeout=T)
    origin_has("cluster", first.data)
    daemons.stop("n1")
    for daemon in (second, third):
        daemon.start(environment={"QUORATE_JOIN": "false"})
    daemons.ready("n2", "n3")

    daemons.start("n1")

    for daemon in (second, third):
        until(lambda daemon=daemon: "by accident" in daemon.ask("/readyz")[1], lambda daemon=daemon: daemon.logged)
    with Client(second.client_address) as client:
        for call in (lambda: client.put("k", "refused", timeout=T), lambda: client.get("k", T)):
            with pytest.raises(QuorateError, match="start them with QUORATE_JOIN=auto") as caught:
                call()
            assert not isinstance(caught.value, Unavailable), "it waited for its timeout"
    run("backup", tmp_path / "backup", "--endpoints", second.client_address, "--timeout", T)

    daemons.stop("n2", "n3")
    for daemon in (second, third):
        daemon.data.rename(tmp_path / f"{daemon.id}.aside")
        daemon.start(environment={"QUORATE_JOIN": "auto"})
    daemons.ready()
    with Client(second.client_address) as client:
        assert client.get("k", T) == b"real"
