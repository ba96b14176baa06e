"""Precedence of option values, their sources, and the errors for invalid ones."""

from pathlib import Path

import pytest

from quorate.runtime.errors import (
    ConflictingSettings,
    InvalidSetting,
    MissingSetting,
    SettingsError,
    SettingsFileError,
    UnknownSetting,
)
from quorate.runtime.options import OPTIONS
from quorate.runtime.settings import gather, settle
from quorate.transport_zmq.sockets.address import Address
from tests.daemon.settings import NEEDED, settled

# Of every option three values that it can have, none of them its default (but the one feature level that there is).
VALUES = {
    "name": ("a", "b", "c"),
    "data-dir": ("d1", "d2", "d3"),
    "listen": ("127.0.0.1:1", "127.0.0.1:2", "[::1]:3"),
    "client-listen": ("127.0.0.1:1", "127.0.0.1:2", "db.example:3"),
    "http": ("127.0.0.1:1", "off", "127.0.0.1:3"),
    "peers": ("a=h:1,b=h:2", "a=h:1", "a=[::1]:1"),
    "discover": ("web:1", "web.example:2", "[::1]:3"),
    "former-discover": ("old:1", "old.example:2", "[::1]:3"),
    "replicas": ("1", "3", "5"),
    "bucket": ("s3://a", "s3://b/tickets", "s3://c/team/tickets"),
    "bucket-accept-loss": ("true", "yes", "1"),
    "witnesses": ("a", "a,b", "c"),
    "witness": ("true", "yes", "1"),
    "join": ("true", "false", "1"),
    "remove-absent-after-ms": ("60000", "70000", "80000"),
    "advertise": ("h:1", "h:2", "h:3"),
    "client-peers": ("a=h:1", "b=h:1", "c=h:1"),
    "http-peers": ("a=h:1", "b=h:1", "c=h:1"),
    "http-hosts": ("h", "h.example,i", "*"),
    "secret-file": ("s1", "s2", "s3"),
    "key-file": ("k1", "k2", "k3"),
    "allow-list": ("l1", "l2", "l3"),
    "insecure-bind": ("true", "on", "True"),
    "listen-udp": ("0.0.0.0:1", "127.0.0.1:2", "[::1]:3"),
    "board-keys": ("k1", "k2", "k3"),
    "sync": ("never", "interval(5)", "interval(6)"),
    "election-timeout-ms": ("900", "901", "902"),
    "heartbeat-interval-ms": ("90", "91", "92"),
    "feature-level": ("7", "7", "7"),
    "lease-promise-ms": ("10", "11", "12"),
    "snapshot-entries": ("7", "8", "9"),
    "snapshot-bytes": ("7", "8", "9"),
    "snapshot-tail-entries": ("7", "8", "9"),
    "max-sessions": ("7", "8", "9"),
    "session-timeout-ms": ("1007", "1008", "1009"),
    "session-idle-ms": ("7", "8", "9"),
    "session-window": ("7", "8", "9"),
    "session-reply-bytes": ("7", "8", "9"),
    "reply-bytes": ("70000", "80000", "90000"),
    "machine": ("a:A", "b.c:B", "c:C"),
    "release": ("v1", "e9f8ea89", "spring sale"),
    "accept-changes": ("results", "skipped", "results,skipped"),
    "stop-timeout-ms": ("1", "2", "3"),
    "switch-interval-us": ("1", "2", "3"),
    "statsd": ("h:1", "127.0.0.1:2", "[::1]:3"),
    "statsd-tags": ("true", "yes", "1"),
    "statsd-metrics": ("raft_term", "raft_term, disk_*", "*_mean"),
    "log-level": ("debug", "trace", "error"),
    "log-format": ("json", "json", "json"),
    "otlp": ("http://127.0.0.1:1", "https://h.example/x", "http://[::1]:3"),
    "trace-sampling": ("0", "1", "0.5"),
}


@pytest.mark.parametrize(
    ("in_flag", "in_environment", "in_file", "counts"),
    [
        (True, True, True, "flag"),
        (True, True, False, "flag"),
        (True, False, True, "flag"),
        (True, False, False, "flag"),
        (False, True, True, "environment"),
        (False, True, False, "environment"),
        (False, False, True, "file"),
        (False, False, False, "default"),
    ],
)
def test_precedence_is_flag_then_environment_then_file_then_default(tmp_path, in_flag, in_environment, in_file, counts):
    file = tmp_path / "node.toml"
    for option in OPTIONS:
        of_flag, of_environment, of_file = VALUES[option.name]
        variable = "QUORATE_" + option.name.upper().replace("-", "_")
        file.write_text(f'{option.name} = "{of_file}"\n' if in_file else "", encoding="utf-8")
        flags = {"config": str(file)} | ({option.name: of_flag} if in_flag else {})
        environment = {variable: of_environment} if in_environment else {}
        if option.name == "join":
            flags["peers"] = "a=h:1"  # its default needs somebody to ask

        given = gather(flags, environment)[option.name]

        assert (
            given
            == {
                "flag": (of_flag, f"flag --{option.name}"),
                "environment": (of_environment, f"environment {variable}"),
                "file": (of_file, f"file {file}"),
                "default": (option.default, "not set" if option.default is None else "default"),
            }[counts]
        )


def test_all_sample_values_are_valid():
    for option in OPTIONS:
        for text in VALUES[option.name]:
            option.read(text)


def test_values_are_parsed_to_their_types():
    settings = settled(
        peers="n1=127.0.0.1:1, n2=db.example:2",
        http="off",
        election_timeout_ms="900",
        insecure_bind="yes",
        client_listen="[::1]:0",
    )

    assert settings.data_dir == Path("d1")
    assert settings.peers == {"n1": "127.0.0.1:1", "n2": "db.example:2"}
    assert settings.http is None
    assert settings.client_listen == Address("::1", 0)
    assert settings.config.election_timeout_ms == 900
    assert settings.insecure_bind is True
    assert settings.sync.text == "always"


@pytest.mark.parametrize(
    "peers", ['"n1=h:1,n2=h:2"', '["n1=h:1", "n2=h:2"]', '{ n1 = "h:1", n2 = "h:2" }'], ids=["text", "array", "table"]
)
def test_config_file_accepts_native_toml_types(tmp_path, peers):
    file = tmp_path / "node.toml"
    file.write_text(f"peers = {peers}\njoin = false\nsnapshot-entries = 5000\n", encoding="utf-8")

    settings = settled(config=str(file))

    assert settings.peers == {"n1": "h:1", "n2": "h:2"}
    assert (settings.join, settings.snapshot_entries) == (False, 5000)


def test_config_file_can_be_set_by_environment_variable(tmp_path):
    file = tmp_path / "node.toml"
    file.write_text('name = "n7"\n', encoding="utf-8")

    assert settled({"QUORATE_CONFIG": str(file)}, name=None).name == "n7"


@pytest.mark.parametrize(
    ("option", "text", "bound"),
    [
        ("name", "", "1 to 64 characters"),
        ("name", "a" * 65, "1 to 64 characters"),
        ("name", "a,b", "without spaces, commas or '='"),
        ("data-dir", "", "a path"),
        ("listen", "127.0.0.1", "host:port"),
        ("listen", "127.0.0.1:65536", "host:port"),
        ("http", "no", "host:port, for example 127.0.0.1:7101 or [::1]:7101, or off"),
        ("peers", "n1", "but one entry is 'n1'"),
        ("peers", "n1=h:0", "but one entry is 'n1=h:0'"),
        ("peers", "n1=h:1,b=udp://h:0", "but one entry is 'b=udp://h:0'"),
        ("peers", "n1=h:1,b=tcp://h:1", "but one entry is 'b=tcp://h:1'"),
        ("peers", "n1=udp://h:1", "it is not a board"),
        ("client-peers", "b=udp://h:1", "but one entry is 'b=udp://h:1'"),
        ("advertise", "udp://h:1", "host:port"),
        ("peers", "n1=h:1,n1=h:2", "n1 appears twice"),
        ("peers", "n2=h:1", "a list that includes this member, as n1=HOST:PORT"),
        ("peers", ",".join(f"m{i}=h:1" for i in range(65)), "at most 64 members"),
        ("advertise", "0.0.0.0:1", "others can connect to"),
        ("http-hosts", "http://status.example", "without http:// or a port"),
        ("join", "maybe", "true, false or auto"),
        ("witness", "auto", "true or false"),
        ("remove-absent-after-ms", "999", "0, or at least the election timeout of 1000 ms"),
        ("sync", "sometimes", "always, never, or interval(ms)"),
        ("election-timeout-ms", "9", "an integer from 10 to 3,600,000"),
        ("election-timeout-ms", "1.5", "an integer"),
        ("heartbeat-interval-ms", "334", "at most a third of election-timeout-ms (1000)"),
        ("lease-promise-ms", "1001", "at most election-timeout-ms (1000)"),
        ("snapshot-entries", "0", "an integer from 1"),
        ("machine", "KeyValue", "package.module:Class"),
        ("statsd", "127.0.0.1", "host:port, for example 127.0.0.1:7101 or [::1]:7101, or off"),
        ("statsd", "0.0.0.0:8125", "others can connect to"),
        ("statsd-metrics", "raft_term,disk_fre_bytes", "there is no 'disk_fre_bytes'; did you mean 'disk_free_bytes'?"),
        ("statsd-metrics", "", "there is no ''; docs/metrics.md lists them"),
        ("log-level", "loud", "one of error, warning, info, debug, trace"),
        ("log-format", "xml", "one of human, text, json"),
        ("otlp", "127.0.0.1:4318", "http://host:port"),
        ("otlp", "http://127.0.0.1:65536", "http://host:port"),
        ("otlp", "http://", "http://host:port"),
        ("release", "é" * 65, "printable text of at most 128 bytes"),
        ("release", "v1\x1b[2J", "printable text of at most 128 bytes"),
        ("trace-sampling", "1.5", "a number between 0 and 1"),
        ("trace-sampling", "nan", "a number between 0 and 1"),
    ],
)
def test_invalid_value_error_names_option_value_bound_and_source(option, text, bound):
    with pytest.raises(InvalidSetting) as caught:
        settled({"QUORATE_" + option.upper().replace("-", "_"): text}, **{option.replace("-", "_"): None})

    error = caught.value
    assert error.option == option
    assert str(error.value) == text
    assert bound in error.bound
    assert error.source == "environment QUORATE_" + option.upper().replace("-", "_")
    assert all(part in str(error) for part in (option, repr(error.value), error.bound, error.source))


@pytest.mark.parametrize("url", ["http://ann:secret@collector.example:4318", "https://collector.example/?key=secret"])
def test_collector_password_is_masked(url):
    with pytest.raises(InvalidSetting, match=r"otlp is '\*\*\*'.*without a password"):
        settled(otlp=url)


def test_initial_witnesses_must_be_listed_peers_and_at_most_half():
    three = "n1=h:1,n2=h:2,n3=h:3"
    assert settled(peers=three, witnesses="n3").witnesses == ("n3",)
    assert settled(join="true", witness="true").witness is True
    assert settled(join="true", witness="true", peers=three).witness is True
    assert settled(peers=three, witnesses="n1", witness="true").witness is True

    for witnesses in ("n2,n3", "n4"):
        with pytest.raises(InvalidSetting) as caught:
            settled(peers=three, witnesses=witnesses)
        assert "at most half of the members in peers" in str(caught.value)
    with pytest.raises(ConflictingSettings, match="in the witnesses option"):
        settled(peers=three, witness="true")


@pytest.mark.parametrize(
    ("key", "nearest"), [("lisen", "listen"), ("data_dir", "data-dir"), ("Peers", "peers"), ("zz", None)]
)
def test_unknown_key_is_rejected_with_a_suggestion(tmp_path, key, nearest):
    file = tmp_path / "node.toml"
    file.write_text(f'{key} = "x"\n', encoding="utf-8")

    with pytest.raises(UnknownSetting) as caught:
        gather({"config": str(file)}, {})

    assert (caught.value.key, caught.value.nearest) == (key, nearest)
    assert (f"did you mean {nearest!r}?" if nearest else "the options are accept-changes, advertise") in str(
        caught.value
    )


@pytest.mark.parametrize("content", [b"name = ", b"\xff\xff", b"a = 1\n" * 200_000], ids=["cut off", "no text", "huge"])
def test_unreadable_config_file_is_reported(tmp_path, content):
    file = tmp_path / "node.toml"
    file.write_bytes(content)

    for path in (file, tmp_path / "missing.toml", tmp_path):
        with pytest.raises(SettingsFileError) as caught:
            gather({"config": str(path)}, {})
        assert str(path) in str(caught.value)


@pytest.mark.parametrize("number", ["0.5", "1.0", "0.00001", "1e-5", "2.5E-1", "+0.5", "0.000_1"])
def test_fraction_is_accepted_in_a_file_and_as_a_flag(number, tmp_path):
    file = tmp_path / "node.toml"
    file.write_text(f"trace-sampling = {number}\n", encoding="utf-8")

    for flags in ({"config": str(file)}, {"trace-sampling": number}):
        assert settle(gather({**NEEDED, **flags}, {})).trace_sampling == float(number)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("trace-sampling = 1.5", "a number between 0 and 1"),
        ("trace-sampling = -0.5", "a number between 0 and 1"),
        ("trace-sampling = nan", "a number between 0 and 1"),
        ("trace-sampling = 1e999", "a number between 0 and 1"),
        ("snapshot-entries = 2.5", "an integer from"),
    ],
)
def test_unsuitable_float_in_a_file_gets_the_options_own_error(line, expected, tmp_path):
    file = tmp_path / "node.toml"
    file.write_text(line, encoding="utf-8")

    with pytest.raises(InvalidSetting, match=expected):
        settle(gather({**NEEDED, "config": str(file)}, {}))


def test_unquoted_name_that_looks_like_a_float_keeps_its_digits(tmp_path):
    file = tmp_path / "node.toml"
    file.write_text("name = 1.10", encoding="utf-8")

    assert gather({"config": str(file)}, {})["name"].text == "1.10"


def test_value_of_unsupported_type_is_rejected(tmp_path):
    file = tmp_path / "node.toml"
    file.write_text("snapshot-entries = [1]\n", encoding="utf-8")

    with pytest.raises(InvalidSetting, match="a string, a number, or true or false"):
        gather({"config": str(file)}, {})


@pytest.mark.parametrize("option", ["name", "data-dir"])
def test_missing_required_option_is_reported(option):
    with pytest.raises(MissingSetting) as caught:
        settled(**{option.replace("-", "_"): None})

    variable = "QUORATE_" + option.upper().replace("-", "_")
    assert f"--{option}, {variable}, or {option} = …" in str(caught.value)


@pytest.mark.parametrize(
    ("flags", "options"),
    [
        ({"key_file": "k"}, ("key-file", "allow-list")),
        ({"allow_list": "l"}, ("allow-list", "key-file")),
        ({"listen_udp": "0.0.0.0:7400"}, ("listen-udp", "board-keys")),
        ({"board_keys": "k"}, ("board-keys", "listen-udp")),
        ({"bucket": "s3://a", "sync": "never"}, ("bucket", "sync")),
        ({"peers": "n1=h:1,b=udp://h:1"}, ("listen-udp", "board-keys")),
    ],
)
def test_conflicting_options_are_rejected(flags, options):
    with pytest.raises(ConflictingSettings) as caught:
        settled(**flags)

    assert caught.value.options == options


def test_key_given_instead_of_its_path_is_not_echoed():
    key = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"

    with pytest.raises(SettingsError) as caught:
        settled(key_file=key, allow_list="l")

    assert key not in str(caught.value)
    assert "not the key" in str(caught.value)


def test_board_key_given_instead_of_its_path_is_not_echoed():
    key = "0f" * 32

    with pytest.raises(SettingsError) as caught:
        settled(board_keys=key, listen_udp="127.0.0.1:7400")

    assert key not in str(caught.value)
    assert "not the key" in str(caught.value)


def test_path_with_the_length_of_a_key_is_accepted():
    path = "/var/lib/quorate/clusters/3/keys/allowed"
    assert len(path) == len("rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7")

    assert settled(key_file="k", allow_list=path).allow_list == Path(path)


def test_sample_values_cover_every_option():
    assert [option.name for option in OPTIONS] == list(VALUES)
