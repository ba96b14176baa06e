"""Settings that no shell has read: variables that were never expanded, and white space around values."""

import shutil

import pytest

from quorate import Client, InvalidConfig, Member
from quorate.client import environment
from quorate.member.settings import settings_from
from quorate.runtime.errors import SettingsError, variable
from quorate.runtime.options import OPTIONS
from quorate.transport_zmq.security.secret import Secrets, generate
from tests.daemon.settings import settled
from tests.member.members import QUICK, free_peers
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("A6")

VARIABLES = ["$POD", "${POD}", "${POD:-/a}", "$(POD)", "%POD%", "{{ .Values.pod }}"]
PLACES = [
    ("name", "n-{}"),
    ("data_dir", "/var/lib/{}/data"),
    ("secret_file", "{}/secret"),
    ("config", "/etc/{}.toml"),
    ("listen", "{}:7101"),
    ("advertise", "{}:7101"),
    ("discover", "web.{}:7101"),
    ("discover", "web:{}"),
    ("peers", "{}"),
    ("peers", "n1=h:1,n2={}:1"),
    ("peers", "n1=h:1,{}=h:2"),
    ("otlp", "http://{}:4318"),
    ("replicas", "{}"),
]


def padded(text):
    return f" \t{text}\r\n"


@pytest.mark.parametrize("unexpanded", VARIABLES)
@pytest.mark.parametrize(("option", "form"), PLACES)
def test_unexpanded_variable_is_refused(option, form, unexpanded):
    with pytest.raises(SettingsError) as raised:
        settled(**{option: form.format(unexpanded)})

    assert f"nothing has expanded {unexpanded}; write its value" in str(raised.value)


def test_unexpanded_variable_is_refused_in_the_endpoints_of_a_client(monkeypatch):
    monkeypatch.setenv("QUORATE_ENDPOINTS", "$(HOST):7201")

    with pytest.raises(InvalidConfig, match=r"QUORATE_ENDPOINTS: .* nothing has expanded \$\(HOST\)"):
        Client()


@pytest.mark.parametrize(
    ("option", "text"),
    [
        ("data_dir", "//host/C$/data"),
        ("data_dir", "/jobs/caf%C3%A9%2Ffix%2Fone"),
        ("peers", "n1=[fe80::1%eth0]:1,n2=[fe80::2%eth0]:1"),
    ],
)
def test_other_uses_of_the_characters_are_accepted(option, text):
    assert getattr(settled(**{option: text}), option)


def test_member_that_was_created_with_variables_keeps_its_data_and_says_how_to_move_it(tmp_path, monkeypatch, logged):
    monkeypatch.chdir(tmp_path)
    settings = {"name": "$HOSTNAME", "peers": {"$HOSTNAME": free_peers(1)["n1"]}, **QUICK}
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("quorate.runtime.settings.unexpanded", lambda text: "")
        earlier_release.setattr("quorate.runtime.options.unexpanded_in_path", lambda text: "")
        with Member(data_dir="$STATE/data", **settings) as member:
            member.put("orders", "42", timeout=T)
    logged.clear()

    with Member(data_dir="$STATE/data", **settings) as member:
        assert member.get("orders", timeout=T) == b"42"
    until(lambda: any("unexpanded variable $STATE" in line and "move the directory" in line for line in logged))

    shutil.move("$STATE", "state")
    with Member(data_dir="state/data", **settings) as member:
        assert member.get("orders", timeout=T) == b"42"


def test_white_space_is_ignored_in_every_setting_from_every_source(tmp_path):
    texts = {option.name: option.default for option in OPTIONS if option.name != "secret-file"}
    texts |= {"name": "n1", "data-dir": "data", "peers": "n1=h:1"}
    file = tmp_path / "node.toml"
    file.write_text("".join(f'{name} = " \\t{text}\\r\\n"\n' for name, text in texts.items()))
    variables = {variable(name): padded(text) for name, text in texts.items()}
    keywords = {name.replace("-", "_"): text for name, text in texts.items() if name not in ("machine", "log-format")}
    expected = settings_from(None, keywords, {})

    found = [
        settings_from(None, {name: padded(text) for name, text in keywords.items()}, {}),
        settings_from(None, {}, variables),
        settings_from(None, {}, {"QUORATE_CONFIG": padded(file)}),
    ]

    for option in OPTIONS:
        values = {repr(getattr(each, option.attribute)) for each in (expected, *found)}
        assert len(values) == 1, option.name


def test_white_space_is_ignored_around_a_mode():
    assert settings_from(None, {}, {"QUORATE_DEV": padded(1), "QUORATE_GUEST": padded("")}).is_dev
    assert settings_from(None, {"peers": "n1=h:1"}, {"QUORATE_GUEST": padded(1)}).is_guest


def test_white_space_is_ignored_around_the_secret_and_the_variables_of_a_client(tmp_path, monkeypatch):
    secret = generate()
    file = tmp_path / "secret"
    file.touch(0o600)
    file.write_text(secret)
    expected = Secrets(secret).fingerprints
    monkeypatch.delenv("QUORATE_SECRET", raising=False)
    for name, text in {"ENDPOINTS": "", "CLIENT_KEY_FILE": "key", "MESH": "mesh", "SECRET_FILE": file}.items():
        monkeypatch.setenv(f"QUORATE_{name}", padded(text))

    assert settled({"QUORATE_SECRET": padded(secret)}).secret.fingerprints == expected
    assert environment.secrets().fingerprints == expected
    assert (environment.names_endpoints(), environment.key_file(), environment.mesh_file()) == (False, "key", "mesh")
