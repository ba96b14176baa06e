"""`quorate init`, `recover` and `restore` on replicas that are real processes."""

import json
import os
import pty
import signal

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.transport_zmq.security.secret import generate
from tests.cli.services import NAME, TIMEOUT

pytestmark = [pytest.mark.contract("M23"), pytest.mark.linux]

BRIEFLY = ("--timeout", "3")


def first_deploy(service, *names, **settings):
    """Start replicas and their cluster, write a key, and return the statuses."""
    service.start(*names, **settings)
    service.ok("init")
    service.wait_until_ready(*names)
    service.ok("put", "color", "blue")
    return service.wait_until_ready(*names)


def test_replicas_wait_for_one_init_and_their_replacements_for_a_backup(service):
    service.variables["QUORATE_REPLICAS"] = "1"
    service.start("a")
    service.wait_for(lambda node: "run `quorate init` once" in node["why_not_ready"], "a")

    service.ok("init")
    service.ok("put", "color", "blue")
    again = service.run("init", *TIMEOUT)
    service.ok("backup", "today.backup")
    service.kill("a")
    service.start("b")
    with (service.folder / "today.backup").open() as backup:
        service.ok("restore", "-", stdin=backup)

    assert again.code == 5 and "nothing was changed: the cluster exists already" in again.err
    assert service.ok("get", "color") == "blue"


@pytest.mark.extended
def test_two_inits_at_once_create_one_cluster(service):
    service.start("a", "b", "c")
    service.wait_until_up("a", "b", "c")
    assert service.run("status").out.count("`quorate init`") == 3

    commands = [service.begin("init", *TIMEOUT) for _ in range(2)]
    codes = [service.finish(command).code for command in commands]

    assert sorted(codes) == [0, 5]
    assert len({node["cluster"] for node in service.wait_until_ready("a", "b", "c").values()}) == 1


@pytest.mark.extended
def test_dozen_replicas_form_one_cluster_although_each_answer_has_eight_addresses(service):
    names = [f"r{number}" for number in range(12)]
    service.start(*names, QUORATE_ELECTION_TIMEOUT_MS="2000")

    assert json.loads(service.ok("init", "--json"))["replicas"] == sorted(names)

    assert len({node["cluster"] for node in service.wait_until_ready(*names).values()}) == 1


@pytest.mark.extended
def test_recover_continues_from_a_learner_and_an_old_voter_joins_when_it_returns(service):
    statuses = first_deploy(service, "a", "b", "c", "d")
    (learner,) = [name for name, node in statuses.items() if node["learner"]]
    voters = sorted(set(statuses) - {learner})
    refused = service.run("recover", "--yes", *TIMEOUT)
    service.kill(*voters)
    service.start("e", "f")
    service.wait_for(lambda node: "quorate recover" in (node["why_not_ready"] or ""), learner)

    unconfirmed = service.run("recover", *TIMEOUT)
    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal) as stdin:
        keys.write(b"y\n")
        confirmed = service.run("recover", *TIMEOUT, stdin=stdin)

    assert refused.code == 5 and "has a leader" in refused.err
    assert unconfirmed.code == 2 and "are lost for good" in unconfirmed.err and "--yes" in unconfirmed.err
    assert confirmed.code == 0 and f"continues from {learner}" in confirmed.err, confirmed
    assert service.ok("get", "color") == "blue"
    service.ok("put", "color", "red")
    service.start(voters[0])
    after = service.wait_until_ready(learner, "e", "f", voters[0])
    assert len({node["cluster"] for node in after.values()} - {statuses[learner]["cluster"]}) == 1
    assert service.ok("get", "color", QUORATE_DISCOVER=after[voters[0]]["endpoint"]) == "red"


@pytest.mark.extended
@pytest.mark.parametrize("daemons", [False, True], ids=["embedded", "daemons"])
def test_restore_replaces_a_survivors_data_only_if_confirmed(service, daemons):
    kind = {"arguments": ["serve"], "QUORATE_CLIENT_LISTEN": "127.0.0.1:0", "QUORATE_HTTP": "off"} if daemons else {}
    first_deploy(service, "a", "b", "c", **kind)
    large = os.urandom(400_000).hex()  # several chunks
    (service.folder / "large").write_text(large)
    with (service.folder / "large").open() as stdin:
        service.ok("put", "large", "-", stdin=stdin)
    service.ok("backup", "today.backup")
    service.ok("put", "color", "red")
    refused = service.run("restore", "today.backup", "--yes", *TIMEOUT)
    service.kill("a", "b")
    service.start("d", "e", **kind)
    service.wait_for(lambda node: node["leader"] is None, "c", "d", "e")

    unconfirmed = service.run("restore", "today.backup", *TIMEOUT)
    service.ok("restore", "today.backup", "--yes")

    assert (refused.code, unconfirmed.code) == (5, 2)
    service.wait_until_ready("c", "d", "e")
    assert (service.ok("get", "color"), service.ok("get", "large")) == ("blue", large)


@pytest.mark.extended
def test_only_start_over_gives_a_lost_cluster_up(service):
    first_deploy(service, "a", "b", "c")
    service.kill("a", "b")
    service.start("d", "e")
    service.wait_for(lambda node: node["leader"] is None, "c", "d", "e")

    plain = service.run("init", *TIMEOUT)
    unconfirmed = service.run("init", "--start-over", *TIMEOUT)
    service.ok("init", "--start-over", "--yes")

    assert plain.code == 5 and "`quorate init --start-over`" in plain.err
    assert unconfirmed.code == 2
    service.wait_until_ready("c", "d", "e")
    assert service.run("get", "color", *TIMEOUT).code == 1


@pytest.mark.extended
def test_damaged_backup_leaves_the_replicas_waiting(service):
    service.variables["QUORATE_REPLICAS"] = "1"
    first_deploy(service, "a")
    service.ok("backup", "today.backup")
    service.kill("a")
    service.start("b")
    (service.folder / "cut.backup").write_bytes((service.folder / "today.backup").read_bytes()[:-10])

    from_file = service.run("restore", "cut.backup")
    with (service.folder / "cut.backup").open() as stdin:
        from_stream = service.run("restore", "-", stdin=stdin)

    assert (from_file.code, from_stream.code) == (1, 1) and "cut.backup" in from_file.err
    assert service.wait_until_up("b")["b"]["cluster"] is None
    service.ok("restore", "today.backup")
    assert service.ok("get", "color") == "blue"


@pytest.mark.extended
def test_init_names_what_keeps_it_from_the_replicas(service):
    service.variables["QUORATE_REPLICAS"] = "1"
    service.start("a")
    service.wait_until_up("a")

    other_secret = service.run("init", *BRIEFLY, QUORATE_SECRET=generate())
    secret = service.variables.pop("QUORATE_SECRET")
    without_secret = service.run("init", *BRIEFLY)
    service.variables["QUORATE_SECRET"] = secret
    wrong_name = service.run("init", *BRIEFLY, QUORATE_DISCOVER=f"wbe.test:{service.port}")
    service.records["staging.test"] = service.records[NAME]
    service.publish()
    stale = service.run("init", *BRIEFLY, QUORATE_DISCOVER=f"staging.test:{service.port}")
    service.records[NAME] = [*service.records[NAME], "127.0.0.9"]
    service.publish()
    silent = service.run("init", *BRIEFLY)

    assert {done.code for done in (other_secret, without_secret, wrong_name, stale, silent)} == {3}
    assert "because it has another secret" in other_secret.err
    assert "because it needs a secret" in without_secret.err
    assert "does not know wbe.test" in wrong_name.err
    assert "replicas of another service" in stale.err
    assert f"127.0.0.9:{service.port}: connection refused" in silent.err
    service.records[NAME].pop()
    service.publish()
    service.ok("init")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["recover", "--gap", "5"], "--gap works only with SURVIVOR and DIRECTORY"),
        (["recover", "data"], "Missing argument 'DIRECTORY'"),
        (["restore", "file", "--members", "a"], "--members works only with a DIRECTORY"),
        (["restore", "file", "new"], "Missing option '--members'"),
        (["restore", "file"], "set the replicas' QUORATE_DISCOVER"),
        (["init"], "set the replicas' QUORATE_DISCOVER"),
    ],
)
def test_mix_of_the_live_and_the_offline_form_is_a_usage_error(arguments, message):
    result = CliRunner().invoke(cli, arguments, env={"QUORATE_DISCOVER": None, "QUORATE_PEERS": None})

    assert result.exit_code == 2 and message in result.output


@pytest.mark.extended
def test_ctrl_c_ends_a_waiting_init_quietly(service):
    command = service.begin("init", *TIMEOUT)
    assert "waiting" in command.stderr.readline()

    command.send_signal(signal.SIGINT)

    done = service.finish(command)
    assert (done.code, done.err.strip()) == (130, "quorate: interrupted")


@pytest.mark.extended
def test_recover_works_with_listed_peers(service):
    del service.variables["QUORATE_DISCOVER"]
    service.records = {"a.test": ["127.0.0.2"], "b.test": ["127.0.0.3"], "c.test": ["127.0.0.4"]}
    service.variables["QUORATE_PEERS"] = ",".join(f"{name}={name}.test:{service.port}" for name in "abc")
    at_c = {"QUORATE_DISCOVER": f"127.0.0.4:{service.port}"}
    service.start("a", "b", "c")
    service.ok("put", "color", "blue", **at_c)
    service.ok("get", "color", **at_c)
    service.kill("a", "b")
    service.wait_for(lambda node: node["leader"] is None, "c", **at_c)

    service.ok("recover", "--yes")

    assert service.ok("get", "color", **at_c) == "blue"
