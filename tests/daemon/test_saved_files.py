"""Settings, keys and allow-lists as people and editors save them: they parse normally, or fail with one line."""

import codecs

import pytest
from click.testing import CliRunner

from quorate.cli.commands.config import command as config
from quorate.cli.commands.keys import command as keys
from quorate.client.client import Client
from quorate.raft.machines.kv import KeyValue
from quorate.runtime.errors import SettingsError, SettingsFileError
from quorate.runtime.machines import MachineFactory
from quorate.runtime.settings import gather, settle
from quorate.transport_zmq.errors import InvalidAddress, InvalidAllowList, KeyFileError
from quorate.transport_zmq.security import allow_list_file
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.security.board_keys import BoardKeys
from quorate.transport_zmq.security.keys import KeyPair
from quorate.transport_zmq.security.secret import Secrets, generate

pytestmark = pytest.mark.contract("A6")

N1, N2 = "81=U&}td4zUfsfqD[JsX>vE).0:MHEavhPseNz.7", "98P.7nhe7X!7#F93RK-<*EBM%}4Cmea>5f$V6Rjc"
SECRET = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"
ALLOWED = f"# name roles key\nn1 peer {N1}\nn2 peer,client {N2}\n"
BOARDS = f"# board key\nb1 {'0f' * 32}\nb2 {'1e' * 32}\n"
SETTINGS = 'name = "n1"\ndata-dir = "d"\nlog-level = "info"\n\n[peers]\nn1 = "h:1"\nn2 = "h:2"\n'

SAVED = {
    "with a mark": lambda text: codecs.BOM_UTF8 + text.encode(),
    "by Windows": lambda text: codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode(),
    "with blank lines at the end": lambda text: text.encode() + b"\n  \n\t\n\n",
    "without a line end": lambda text: text.rstrip("\n").encode(),
    "joined of two with marks": lambda text: codecs.BOM_UTF8 + text.replace("\n", "\n\ufeff", 1).encode(),
}


def write(folder, content):
    path = folder / "file"
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    path.chmod(0o600)
    return path


def settings(path):
    found = settle(gather({"config": str(path)}, {}))
    return found.name, found.data_dir, found.log_level, found.peers


each_kind_of_file = pytest.mark.parametrize(
    ("read", "text"),
    [
        (lambda path: AllowList(path).grants, ALLOWED),
        (lambda path: KeyPair.load(path).public, SECRET + "\n"),
        (lambda path: {board: BoardKeys(path).key_of(board) for board in BoardKeys(path)}, BOARDS),
        (settings, SETTINGS),
        (lambda path: Secrets.load(path).fingerprints, generate() + "\n"),
    ],
    ids=["allow-list", "key", "keys of boards", "settings", "secret"],
)


@pytest.mark.parametrize("saved", SAVED.values(), ids=SAVED)
@each_kind_of_file
def test_file_parses_the_same_regardless_of_editor_conventions(tmp_path, read, text, saved):
    assert read(write(tmp_path, saved(text))) == read(write(tmp_path, text))


@pytest.mark.parametrize(
    "line",
    [
        f"n1 peer, client {N1}",
        f"n1 peer ,client {N1}",
        f"n1 peer , client {N1}",
        f"n1 peer,client, {N1}",
        f"n1\tPeer,CLIENT\t{N1}",
        f"n1, peer,client {N1}",
        f"n1 peer,client {N1}  # db1, rack 4",
        f"n1 peer,client {N1} #",
        f"\u00a0n1 peer,client\u00a0{N1}",
    ],
)
def test_allow_list_lines_accept_many_formats(tmp_path, line):
    path = write(tmp_path, line)
    assert AllowList(path).grants == {N1: ("n1", {"peer", "client"})}

    allow_list_file.allow(path, "n1", ["admin"], N1)
    assert AllowList(path).grants == {N1: ("n1", {"admin"})}


def test_names_may_contain_spaces_commas_and_hash_signs(tmp_path):
    names = ["Ann Smith", "Smith, Ann", "ann #2", "client 7", "peer review"]
    path = tmp_path / "allowed"
    found = {KeyPair.generate().public: name for name in names}
    for key, name in found.items():
        allow_list_file.allow(path, name, ["client"], key)

    assert {key: grant.name for key, grant in AllowList(path).grants.items()} == found
    assert [allow_list_file.revoke(path, name) for name in names] == [[key] for key in found]
    with pytest.raises(InvalidAllowList, match="must not look like a list of roles"):
        allow_list_file.allow(path, "ann peer,", ["client"], N1)


@pytest.mark.parametrize(("kind", "text"), [(AllowList, ALLOWED), (BoardKeys, BOARDS)])
def test_file_emptied_by_a_full_disk_revokes_no_key(tmp_path, kind, text):
    listed = kind(write(tmp_path, text))
    for content in ("", "\n", "\0" * 4096):
        write(tmp_path, content)
        with pytest.raises(KeyFileError, match="full disk|NUL bytes"):
            listed.reload()
    assert listed.grants if kind is AllowList else list(listed) == ["b1", "b2"]

    write(tmp_path, "# nobody\n")
    listed.reload()
    assert not (listed.grants if kind is AllowList else list(listed))


def test_revoking_the_last_name_takes_effect_on_reload(tmp_path):
    listed = AllowList(write(tmp_path, f"n1 peer {N1}"))
    allow_list_file.revoke(listed.path, "n1")
    listed.reload()
    assert listed.grants == {}


def test_comment_may_follow_any_key(tmp_path):
    assert KeyPair.load(write(tmp_path, f"# of n1\n{SECRET}  # since May\n")).public == KeyPair(SECRET.encode()).public
    assert list(BoardKeys(write(tmp_path, f"b1 {'0f' * 32} # the red one\n"))) == ["b1"]


@pytest.mark.parametrize(
    ("encoding", "problem"),
    [
        ("latin-1", "line 2 is not valid UTF-8"),
        ("utf-16", "line 1 is not valid UTF-8"),
        ("utf-16-le", "line 2 is not valid UTF-8"),
    ],
)
@each_kind_of_file
def test_wrong_encoding_is_reported_with_a_remedy_that_works(tmp_path, read, text, encoding, problem):
    commented = f"# ours\n# K\xfcche\n{text}"
    with pytest.raises((KeyFileError, SettingsFileError), match=f"{problem}; save the file as UTF-8") as caught:
        read(write(tmp_path, commented.encode(encoding)))
    assert text.split()[-1] not in str(caught.value)
    assert read(write(tmp_path, commented)) == read(write(tmp_path, text))


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
@each_kind_of_file
def test_utf_16_that_is_also_valid_utf_8_is_not_misread(tmp_path, read, text, encoding):
    with pytest.raises((KeyFileError, SettingsFileError), match="line 1 has NUL bytes.* UTF-16; save the file as"):
        read(write(tmp_path, text.encode(encoding)))


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        (f"n2 king {N2}", "line 2: the roles must be one or more of"),
        (f"n2 peer {N2[1:]}", "line 2: the key must be 40 Z85 characters"),
        (f"n2 {N2}", "line 2: expected three fields"),
    ],
    ids=["role", "key", "parts"],  # with a key in them, each process would call them something else
)
def test_keys_show_reports_a_mistake_in_an_allow_list(tmp_path, line, problem):
    path = write(tmp_path, f"n1 peer {N1}\n{line}\n")
    path.chmod(0o644)
    shown = CliRunner().invoke(keys, ["show", str(path)])
    assert (shown.exit_code, shown.stdout) == (2, "")
    assert problem in shown.stderr
    assert "secret" not in shown.stderr


def test_keys_show_reports_a_secret_key_readable_by_other_users(tmp_path):
    path = write(tmp_path, f"# of n1\n{SECRET}\n")
    assert CliRunner().invoke(keys, ["show", str(path)]).stdout.startswith("public key: ")
    path.chmod(0o644)
    assert "chmod 600" in CliRunner().invoke(keys, ["show", str(path)]).stderr


VALUES = [
    ("peers", " n1 = h:1 , n2=h:2, ", {"n1": "h:1", "n2": "h:2"}),
    ("witnesses", "n1, ", ("n1",)),
    ("http_hosts", "a.example, b.example,", ("a.example", "b.example")),
    ("http", " OFF ", None),
    ("log_level", "INFO", "info"),
    ("statsd_metrics", "raft_term,", "raft_term"),
    ("snapshot_entries", " 5000\r", 5000),
    ("data_dir", "/var/lib/quorate\r", "/var/lib/quorate"),
]


@pytest.mark.parametrize(("name", "text", "value"), VALUES)
def test_values_tolerate_spaces_trailing_commas_and_upper_case(name, text, value):
    texts = {"name": "n1", "data-dir": "d", "peers": "n1=h:1,n2=h:2"}
    environment = {f"QUORATE_{name.upper()}": text}
    found = settle(gather({key: one for key, one in texts.items() if key != name.replace("_", "-")}, environment))
    assert (str if name == "data_dir" else lambda it: it)(getattr(found, name)) == value


def test_client_endpoints_tolerate_spaces_and_trailing_commas():
    with Client(" 127.0.0.1:1, 127.0.0.1:2, "):
        pass
    with pytest.raises(InvalidAddress):
        Client(" ")


@pytest.mark.parametrize("line", ['listen = "127.0.0.1:1"', 'LOG_LEVEL = "info"', "snapshot-entries = 5000"])
def test_setting_below_the_peers_table_is_not_parsed_as_a_member(tmp_path, line):
    path = write(tmp_path, f'name = "n1"\ndata-dir = "d"\n[peers]\nn1 = "h:1"\n{line}\n')
    with pytest.raises(SettingsFileError, match=r"is below \[peers\], so it is read as a member; move it above"):
        settings(path)


def test_member_name_may_equal_a_setting_name(tmp_path):
    path = write(tmp_path, 'name = "witness"\ndata-dir = "d"\n[peers]\nwitness = "h:1"\n')
    assert settings(path)[3] == {"witness": "h:1"}


def test_tilde_expands_to_the_home_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    texts = {"name": "n1", "data-dir": "~/data"}
    assert settle(gather(texts, {})).data_dir == tmp_path / "home" / "data"

    monkeypatch.chdir(tmp_path)
    literal = tmp_path / "~" / "data"
    literal.mkdir(parents=True)
    with pytest.raises(SettingsError, match="an absolute path, since .* may hold the data"):
        settle(gather(texts, {}))
    assert settle(gather(texts | {"data-dir": str(literal)}, {})).data_dir == literal

    with pytest.raises(SettingsError, match="there is no home directory ~nobody-here"):
        settle(gather(texts | {"data-dir": "~nobody-here/data"}, {}))


def test_tilde_also_expands_in_command_line_paths(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    public = KeyPair.load(write(tmp_path, SECRET)).public
    allowed = CliRunner().invoke(keys, ["allow", "~/allowed", "n1", "--role=peer", "--key-file=~/file"])
    assert allowed.exit_code == 0, allowed.output
    assert list(AllowList(tmp_path / "allowed").grants) == [public]


def test_config_show_prints_absolute_paths(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shown = CliRunner().invoke(config, ["show", "--name", "n1", "--data-dir", "here/../data", "--json"])
    assert f'"{tmp_path}/here/../data"' in shown.stdout


def test_machine_that_does_not_exist_is_reported_with_its_file(tmp_path):
    def machine(name):
        found = settle(gather({"config": str(write(tmp_path, f'machine = "{name}"\n{SETTINGS}'))}, {}))
        return MachineFactory(found.machine, found.machine_source).make()

    with pytest.raises(SettingsError, match=r"machine is 'actors:KeyValue' \(file .*\); it must be .*, but actors"):
        machine("actors:KeyValue")
    assert type(machine("quorate:KeyValue")) is KeyValue
