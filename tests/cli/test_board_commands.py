"""`quorate boards`: what it writes where, what it prints, and what it refuses. It never shows a secret."""

import json
import stat

import pytest
from click.testing import CliRunner

from quorate.cli.commands.boards import command
from quorate.transport_zmq.security.board_keys import KEY, BoardKeys
from quorate.transport_zmq.security.client_file import ClientFile

THREE = ("a=192.168.1.11", "b=192.168.1.12", "c=192.168.1.13")
WITH_SERVERS = ("b=192.168.1.12", "--witness", "b", "--server", "n1=192.168.1.2", "--server", "n2=192.168.1.3")
PASSWORD = 'say "h\\unter2"'


class Files:
    """The command, and what it has written to `mesh`."""

    def __init__(self, folder):
        self.mesh = folder / "mesh"

    def create(self, *arguments, **options):
        return self.run("create", *arguments, **options)

    def run(self, name, *arguments, **options):
        return self._invoke([name, "--directory", str(self.mesh), *arguments], **options)

    def check(self, *paths, code=0):
        return self._invoke(["check", *(str(self.mesh / path) for path in paths or ["."])], code)

    def _invoke(self, arguments, code=0, input=None):
        """What the command prints, on one line."""
        result = CliRunner().invoke(command, arguments, input=input)
        assert result.exit_code == code, result.output
        assert not KEY.search(result.output)
        assert "unter2" not in result.output
        return " ".join(result.output.replace("│", " ").split())

    def edit(self, id, path, value):
        """Set the setting at a dotted path in a board's file."""
        *parents, name = path.split(".")
        inner = settings = self.board(id)
        for parent in parents:
            inner = inner.setdefault(parent, {})
        inner[name] = value
        (self.mesh / id / "board.json").write_text(json.dumps(settings))

    def client(self, id):
        return ClientFile.read(self.mesh / id / "client.json")

    def board(self, id):
        return json.loads((self.mesh / id / "board.json").read_bytes())

    def key(self, id, other):
        """The key that a member shares with another."""
        if (self.mesh / id / "board-keys").exists():
            return BoardKeys(self.mesh / id / "board-keys").key_of(other).hex()
        return self.board(id)["peers"][other]["key"]

    @property
    def contents(self):
        return {file: file.read_bytes() for file in self.mesh.rglob("*") if file.is_file()}


@pytest.fixture
def files(tmp_path):
    return Files(tmp_path)


def test_each_pair_of_boards_shares_a_unique_key(files):
    files.create("a=192.168.1.11", "b=192.168.1.12:7500", "c=udp://c.example:7400", "--witness", "b")

    a, b = files.board("a"), files.board("b")
    assert (a["id"], a["link"], a["witness"]) == ("a", "udp://0.0.0.0:7400", False)
    assert (b["link"], b["witness"]) == ("udp://0.0.0.0:7500", True)
    assert {id: peer["address"] for id, peer in a["peers"].items()} == {
        "b": "udp://192.168.1.12:7500",
        "c": "udp://c.example:7400",
    }
    assert [a["peers"][id].get("witness") for id in ("b", "c")] == [True, None]
    pairs = [("a", "b"), ("a", "c"), ("b", "c")]
    assert all(files.key(one, other) == files.key(other, one) for one, other in pairs)
    assert len({files.key(*pair) for pair in pairs}) == 3
    assert {stat.S_IMODE(file.stat().st_mode) for file in files.contents} == {0o600}


def test_server_keys_are_written_to_a_file_that_the_daemon_reads(files):
    said = files.create("b=192.168.1.12", "--witness", "b", "--server", "n1=192.168.1.2", "--server", "n2=192.168.1.3")

    assert files.key("n1", "b") == files.key("b", "n1") != files.key("n2", "b") == files.key("b", "n2")
    assert "On each server, add to --peers: b=udp://192.168.1.12:7400; and to --witnesses: b" in said


def test_board_added_later_appears_in_all_files_and_waits_to_join(files):
    files.create("b=192.168.1.12", "--witness", "b", "--server", "n1=192.168.1.2", "--server", "n2=192.168.1.3")
    changed = files.board("b") | {"pins": {"led": 2}}
    (files.mesh / "b" / "board.json").write_text(json.dumps(changed))
    (files.mesh / "n1" / "board-keys").write_text((files.mesh / "n1" / "board-keys").read_text() + "# mine\n")
    old = files.key("b", "n1")

    said = files.create("c=192.168.1.13", "--witness", "c")

    assert "copy them again" in said
    assert "quorate member add c --witness --address udp://192.168.1.13:7400" in said
    assert files.board("b")["pins"] == {"led": 2}
    assert "# mine" in (files.mesh / "n1" / "board-keys").read_text()
    assert files.key("b", "n1") == old == files.key("n1", "b")
    for other in ("b", "n1", "n2"):
        assert files.key("c", other) == files.key(other, "c")
    assert files.board("c")["join"] is True
    assert files.board("b")["peers"]["c"]["join"] is True, "the initial members must not count it"
    assert "join" not in files.board("b")
    assert {stat.S_IMODE(file.stat().st_mode) for file in files.contents} == {0o600}


def test_boards_without_an_access_point_use_espnow(files):
    files.create("--channel", "11", "a=A4:cf:12:0b:5e:01", "b=a4:cf:12:0b:5e:02", "c=espnow://a4:cf:12:0b:5e:03")

    assert [files.board(id)["link"] for id in "abc"] == ["espnow:11"] * 3
    assert files.board("c")["peers"]["a"]["address"] == "espnow://a4:cf:12:0b:5e:01"


def test_boards_for_a_running_cluster_wait_to_be_added(files):
    said = files.create("b=192.168.1.12", "--witness", "b", "--server", "n1=192.168.1.2", "--join")

    assert files.board("b")["join"] is True
    assert "quorate member add b --witness" in said


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (["a=192.168.1.14"], "already exists and will not be overwritten"),
        (["d=192.168.1.11"], "is the address of several members"),
        (["d=192.168.1.14", "--server", "n1=192.168.1.2"], "can only be a witness"),
        (["d=192.168.1.14", "--witness", "e"], "not one of the boards being created"),
        (["d=192.168.1.14", "d=192.168.1.15"], "d is listed twice"),
        (["d"], "must be ID=HOST"),
        (["../d=192.168.1.14"], "must be ID=HOST"),
        (["d=0.0.0.0"], "wildcard"),
        (["d=a4:cf:12:0b:5e:04"], "needs --channel"),
        (["d=192.168.1.14", "--channel", "6"], "a MAC address is six pairs"),
        (["d=a4:cf:12:0b:5e:04", "--channel", "6"], "use --channel for all boards, or for none"),
        (["d=a4:cf:12:0b:5e:04", "--channel", "6", "--server", "n1=192.168.1.2"], "servers do not support ESP-NOW"),
        ([], "name at least one board"),
    ],
)
def test_invalid_arguments_are_rejected_and_change_no_file(files, arguments, why):
    files.create("a=192.168.1.11", "b=192.168.1.12")
    before = files.contents

    said = files.create(*arguments, code=2)

    assert why in said
    assert files.contents == before


def test_unrelated_non_empty_directory_is_left_alone(files):
    files.mesh.mkdir()
    (files.mesh / "cat.jpg").write_text("a cat")

    assert "is not empty" in files.create("a=192.168.1.11", code=2)
    assert [file.name for file in files.contents] == ["cat.jpg"]


def test_witness_majority_is_rejected(files):
    assert "at most half" in files.create("a=192.168.1.11", "--witness", "a", code=2)
    assert not files.mesh.exists()


@pytest.mark.parametrize(
    ("where", "why"),
    [
        ("192.168.1.300", "four numbers from 0 to 255"),
        ("192.168.1", "four numbers"),
        ("192.168.1.", "four numbers"),
        ("192.168.1.1l", "four numbers"),
        ("192.168.001.011", "without leading zeros"),
        ("192,168,1,11", "a name or an IPv4 address"),
        ("192.168.1.11/24", "four numbers"),
        ("224.0.0.1", "multicast"),
        ("255.255.255.255", "broadcast"),
        ("192.168.1.255", "broadcast"),
        ("192.168.1.11:0", "from 1 to 65535"),
        ("192.168.1.11:74000", "from 1 to 65535"),
        ("192.168.1.11:", "from 1 to 65535"),
        ("[fd00::1]:7400", "IPv6"),
        ("fd00::1", "IPv6"),
        ("http://kitchen", "without a scheme"),
        ("a4:cf:12:0b:5e --channel 6", "six pairs"),
        ("01:00:5e:00:00:01 --channel 6", "multicast"),
        ("00:00:00:00:00:00 --channel 6", "null"),
    ],
)
def test_impossible_address_is_rejected(files, where, why):
    assert why in files.create(*f"a={where}".split(), code=2)
    assert not files.mesh.exists()


def test_unusual_addresses_are_accepted(files):
    files.create("a=127.0.0.1", "b=10.0.1.255", "c=pico_w.local.", "d=192.168.1.11.example.org", "e=localhost:1")

    assert files.check() == f"{files.mesh}: valid"


def test_radio_limits_are_enforced(files):
    def boards(ids):
        return [f"{id}=a4:cf:12:0b:5e:{number:02x}" for number, id in enumerate(ids)]

    assert "at most 21 boards" in files.create("--channel", "6", *boards(range(22)), code=2)
    assert "too long for an ESP-NOW datagram" in files.create("--channel", "6", *boards(["ä" * 40, "ö" * 40]), code=2)
    files.create("--channel", "6", *boards("ab"))
    assert "pass --channel 6" in files.create("--channel", "7", "c=a4:cf:12:0b:5e:ff", code=2)
    assert "cannot reach boards that use ESP-NOW" in files.create("--client", "laptop", code=2)
    assert "omit --wifi" in files.create("--wifi", "Home", input="\n", code=2)


def test_client_shares_its_own_key_with_each_board_that_holds_data(files):
    files.create(*THREE, "--witness", "c", "--client", "laptop")
    files.create("--client", "phone")
    files.create("d=192.168.1.14")

    clients = [files.client("laptop"), files.client("phone")]
    for client in clients:
        assert sorted(client.boards) == ["a", "b", "d"]
        assert client.boards["d"].address == "udp://192.168.1.14:7400"
        for id, board in client.boards.items():
            assert files.board(id)["clients"][client.id] == {"key": board.key.hex()}
    assert len({board.key for client in clients for board in client.boards.values()}) == 6
    assert "clients" not in files.board("c")
    assert {stat.S_IMODE(file.stat().st_mode) for file in files.contents} == {0o600}
    assert "already exists" in files.create("laptop=192.168.1.15", code=2)
    assert "already exists" in files.create("--client", "a", code=2)


def test_client_of_a_cluster_with_servers_is_rejected(files):
    files.create(*WITH_SERVERS)

    assert "connect to the servers" in files.create("--client", "laptop", code=2)


def test_wifi_password_comes_from_stdin_or_the_environment(files, monkeypatch):
    files.create(*THREE, "--wifi", "Küche 🍅", input=f"{PASSWORD} \r\n")
    files.create("d=192.168.1.14")
    assert [files.board(id)["wifi"] for id in "ad"] == [{"ssid": "Küche 🍅", "password": f"{PASSWORD} "}] * 2

    assert "needs a password" in files.create("--wifi", "Home", input="", code=2)
    assert "8 to 64" in files.create("--wifi", "Home", input="short\n", code=2)

    monkeypatch.setenv("QUORATE_WIFI_PASSWORD", PASSWORD)
    files.create("--wifi", "Home")
    assert files.board("d")["wifi"] == {"ssid": "Home", "password": PASSWORD}


def test_comments_and_edits_survive_every_command(files):
    files.create(*THREE)
    file = files.mesh / "a" / "board.json"
    text = file.read_text().replace('"c": {', '// cellar, "c"\n  "c": {').replace("\n },", " // }, last\n },")
    text = text.replace("false", "False, /* LED */ 'pins': {'led': 2}, \"clients\": null, # end")
    file.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))

    files.create("d=192.168.1.14", "--client", "laptop")
    files.run("replace", "b=192.168.1.22")
    files.run("remove", "c")

    for kept in ('// cellar, "c"', "// }, last", "False, /* LED */ 'pins': {'led': 2},", "# end"):
        assert kept in file.read_text()
    assert files.check() == f"{files.mesh}: valid"
    assert files.client("laptop").boards["b"].address == "udp://192.168.1.22:7400"


def test_invalid_file_stops_a_change_with_its_line(files):
    files.create(*THREE)
    (files.mesh / "b" / "board.json").write_text('{\n "id": b}')
    before = files.contents

    assert "b/board.json: line 2: " in files.create("d=192.168.1.14", code=2)
    assert files.contents == before


@pytest.mark.parametrize("id", ["b", "d", "laptop"])
def test_remove_deletes_every_key_and_leaves_standard_json(files, id):
    files.create(*THREE, "--client", "laptop")
    files.create("d=192.168.1.14")
    keys = {key.encode() for file in files.mesh.glob(f"{id}/*") for key in KEY.findall(file.read_text())}

    files.run("remove", id)

    assert not (files.mesh / id).exists()
    assert not [key for key in keys for content in files.contents.values() if key in content]
    assert all(json.loads(content) for content in files.contents.values())
    assert files.check() == f"{files.mesh}: valid"
    assert "has no member or client" in files.run("remove", id, code=2)


def test_remove_takes_a_board_out_of_the_servers_keys(files):
    files.create(*WITH_SERVERS, "c=192.168.1.13", "--witness", "c")

    files.run("remove", "b")

    assert list(BoardKeys(files.mesh / "n1" / "board-keys")) == ["c"]


def test_erased_board_cannot_bootstrap_once_an_initial_member_is_removed(files):
    files.create(*THREE)
    files.create("d=192.168.1.14", "e=192.168.1.15")

    files.run("remove", "b", "c")

    assert files.board("a")["join"] is True


def test_replace_changes_only_the_file_of_that_board(files):
    files.create(*THREE, "--client", "laptop")
    before = files.contents

    said = files.run("replace", "c")

    assert [file.parent.name for file, content in files.contents.items() if content != before[file]] == ["c"]
    assert files.board("c")["join"] is True
    assert 'await remove("c")' in said
    assert "has no board x; its boards are a, b, c" in files.run("replace", "x", code=2)
    assert "is the address of several members" in files.run("replace", "c=192.168.1.11", code=2)


@pytest.mark.parametrize(
    ("path", "value", "why"),
    [
        ("Witness", True, 'a/board.json: Witness is not a setting; did you mean "witness"?'),
        ("id", "z", 'id must be "a"'),
        ("peers.b.key", "0" * 64, "a and b have different keys for each other"),
        ("peers.b.address", "udp://192.168.1.99:7400", "peers.b.address differs: udp://192.168.1.99:7400 on a but"),
        ("peers.b.address", "udp://224.0.0.1:7400", "peers.b.address cannot be reached"),
        ("peers.b.witness", True, "disagree on whether b is a witness"),
        ("peers.b.join", True, "the initial members differ: a+c on a but a+b+c on b, c"),
        ("link", "udp://0.0.0.0:7500", "a listens on udp://0.0.0.0:7500, but its peers send to"),
        ("link", "udp://192.168.1.99:7400", "set its link to udp://0.0.0.0:7400"),
        ("config.election_timeout_ms", 3000, "config.election_timeout_ms differs: 3000 on a but 1000 on b, c"),
        ("capacity_bytes", 8192, "capacity_bytes differs"),
        ("clients.laptop.key", "0" * 64, "the client laptop and the board a do not share a key"),
        ("peers", {}, "a lacks the peer b"),
    ],
)
def test_check_finds_files_that_disagree(files, path, value, why):
    files.create(*THREE, "--client", "laptop")
    files.edit("a", path, value)

    assert why in files.check(code=2)


def test_check_compares_the_keys_of_servers(files):
    files.create(*WITH_SERVERS)
    files.check()
    files.edit("b", "peers.n2.key", "0" * 64)

    assert "b and n2 have different keys" in files.check(code=2)


def test_check_passes_with_warnings(files):
    files.create(*THREE)
    files.edit("a", "room", "kitchen")
    files.edit("a", "map_bytes", 8192)

    said = files.check()

    assert "room is not a setting" in said
    assert "map_bytes differs" in said


def test_check_reports_every_path(files):
    files.create(*THREE, "--client", "laptop")

    said = files.check("a", "b/board.json", "laptop/client.json", "nothing.json", code=2)

    assert said.count(": valid") == 3
    assert "nothing.json: there is no such file" in said
