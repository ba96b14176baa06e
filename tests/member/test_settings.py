"""An embedded member takes the daemon's settings as keywords."""

from pathlib import Path

import pytest

from quorate import InvalidConfig, Member
from quorate.member.settings import settings_from
from quorate.runtime.options import as_keywords
from quorate.runtime.settings import gather, settle
from quorate.transport_zmq.sockets.address import Address
from tests.member.members import QUICK, Flags, create, running
from tests.support.logs import captured_log

REQUIRED = {"name": "n1", "data_dir": "/srv/data", "peers": "n1=db1.example:7101,n2=db2.example:7101"}


def settings(machine=None, **keywords):
    return settings_from(machine, {**REQUIRED, **keywords})


def test_member_listens_only_at_its_own_address_by_default():
    found = settings()
    assert (found.listen, found.client_listen, found.http) == (Address("db1.example", 7101), None, None)
    assert found.election_timeout_ms == found.config.election_timeout_ms == 2000


def test_default_heartbeat_interval_suits_a_short_election_timeout():
    assert settings().config.heartbeat_interval_ms == 150
    assert settings(election_timeout_ms=300).config.heartbeat_interval_ms == 100


@pytest.mark.parametrize("value", ["results, skipped", ["results", "skipped"], ("results", "skipped")])
def test_accepted_changes_are_a_string_or_a_list(value):
    assert settings(accept_changes=value).accept_changes == ("results", "skipped")


def test_accepted_changes_come_from_the_environment_or_a_file(monkeypatch, tmp_path):
    (tmp_path / "quorate.toml").write_text('accept-changes = ["skipped"]')
    assert settings(config=tmp_path / "quorate.toml").accept_changes == ("skipped",)
    monkeypatch.setenv("QUORATE_ACCEPT_CHANGES", "results")
    assert settings().accept_changes == ("results",)
    assert settings(accept_changes=[]).accept_changes == ()


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (["result"], "one of results, schema, skipped"),
        (True, "one of results, schema, skipped"),
        ({"results": True}, "a string or a list"),
        ("schema", "only in a cluster of one"),
    ],
)
def test_change_that_cannot_be_accepted_is_an_error(value, message):
    with pytest.raises(InvalidConfig, match=f"accept_changes.*{message}"):
        settings(accept_changes=value)


def test_member_of_a_grown_cluster_warns_that_it_accepts_no_schema(tmp_path):
    with running(create(tmp_path, 2, Flags)) as members:
        members[0].calls.set("dark", True)
    own = {"name": "n1", "data_dir": tmp_path / "n1", "peers": "n1=127.0.0.1:7101", "listen": "127.0.0.1:0"}
    with captured_log() as lines, Member(Flags, **own, accept_changes="schema", wait_ready=False, **QUICK):
        assert "WARNING accept_changes is ignored for schema, which needs a cluster of one\n" in lines


def test_daemons_keep_their_defaults():
    found = settle(gather({"name": "n1", "data-dir": "data"}, {}))
    assert (found.listen.port, found.client_listen.port, found.http.port) == (7101, 7201, 7301)
    assert found.election_timeout_ms == 1000


def test_joining_member_listens_at_its_advertised_address():
    assert settings(peers=None, join=True, advertise="db4.example:7104").listen == Address("db4.example", 7104)


def test_keywords_take_python_values():
    found = settings(
        data_dir=Path("data"),
        peers={"n1": "db1.example:1", "n2": "db2.example:2"},
        witnesses=["n2"],
        insecure_bind=True,
        snapshot_entries=50,
        trace_sampling=1e-5,
        http=False,
        listen="0.0.0.0:9",
    )
    assert found.data_dir == Path.cwd() / "data"
    assert (found.peers, found.witnesses) == ({"n1": "db1.example:1", "n2": "db2.example:2"}, ("n2",))
    assert (found.insecure_bind, found.snapshot_entries, found.trace_sampling) == (True, 50, 1e-5)
    assert (found.http, found.listen) == (None, Address("0.0.0.0", 9))


def test_keywords_override_variables_which_override_the_file(tmp_path, monkeypatch):
    file = tmp_path / "member.toml"
    file.write_text("max-sessions = 1\nsession-window = 1\nelection-timeout-ms = 700\n", encoding="utf-8")
    monkeypatch.setenv("QUORATE_MAX_SESSIONS", "2")
    monkeypatch.setenv("QUORATE_SESSION_WINDOW", "2")

    found = settings(config=file, max_sessions=3, session_window=None)

    assert (found.max_sessions, found.session_window, found.election_timeout_ms) == (3, 2, 700)


def test_machine_variable_must_not_silently_select_the_store(monkeypatch):
    monkeypatch.setenv("QUORATE_MACHINE", "flags:Flags")
    assert settings(Flags).machine_class is Flags
    with pytest.raises(InvalidConfig, match=r"QUORATE_MACHINE.*pass that class as the first argument"):
        settings()


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"datadir": "d"}, "there is no setting 'datadir'; did you mean 'data_dir'?"),
        ({"start_timeout_s": 1}, "did you mean 'start_timeout'?"),
        ({"log_format": "json"}, "with the logging module"),
        ({"election_timeout_ms": 0.5}, "election_timeout_ms is '0.5' (keyword); it must be an integer from 10"),
        ({"heartbeat_interval_ms": 900}, "it must be at most a third of election_timeout_ms (2000)"),
        ({"data_dir": None}, "data_dir is not set: this member's data directory; give data_dir, QUORATE_DATA_DIR"),
        ({"peers": None}, "peers is not set"),
        ({"name": "n9"}, "it must be a list that includes this member"),
        ({"name": ["n1"]}, "name is <class 'list'> (keyword); it must be a string"),
        ({"key_file": "n1.key"}, "key_file is set (keyword), but allow_list is not"),
        (
            {"config": "/no/such/data-dir"},
            "/no/such/data-dir: No such file or directory; choose another file with config",
        ),
        ({"machine": Flags()}, "the state machine's class"),
        ({"start_timeout": "soon"}, "start_timeout is 'soon'"),
        ({"registry": True}, "prometheus_client.REGISTRY"),
    ],
)
def test_invalid_settings_are_reported_by_keyword(keywords, message):
    with pytest.raises(InvalidConfig) as raised:
        Member(**{**REQUIRED, **keywords})
    assert message in str(raised.value)


def test_values_and_commands_in_messages_keep_their_spelling():
    kept = "'data-dir' /srv/data-dir `quorate member add --witness` quorate keys --help"
    assert as_keywords(f"{kept}, --join, --data-dir or key-file") == f"{kept}, join=True, data_dir or key_file"


def test_missing_name_suggests_dev_mode_unless_there_are_peers():
    with pytest.raises(InvalidConfig, match=r"name is not set.*QUORATE_DEV=1.*QUORATE_NAME") as raised:
        settings_from(None, {}, environment={})
    assert raised.value.field == "name"

    with pytest.raises(InvalidConfig, match="name is not set") as raised:
        settings(name=None)
    assert "QUORATE_DEV" not in str(raised.value)
