"""`quorate keys`: what it writes where, what it prints, and what it refuses. It never shows a secret."""

import json
import stat

import pytest
from click.testing import CliRunner

from quorate import InvalidAllowList
from quorate.cli.commands.keys import command
from quorate.transport_zmq.security import allow_list_file
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.security.keys import KeyPair


@pytest.fixture
def keys(tmp_path, monkeypatch):
    """Calls the command in an empty folder: (exit code, stdout, stderr)."""
    monkeypatch.chdir(tmp_path)

    def call(*arguments):
        result = CliRunner().invoke(command, [str(argument) for argument in arguments])
        assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
        secrets = [file.read_text().strip() for file in tmp_path.glob("*.key")]
        assert not [secret for secret in secrets if secret in result.output]
        return result.exit_code, result.stdout, result.stderr

    return call


def public(path):
    return KeyPair.load(path).public


def test_generated_key_is_owner_only_and_never_overwritten(keys, tmp_path):
    code, out, _ = keys("generate", "n1.key")

    assert code == 0
    assert stat.S_IMODE((tmp_path / "n1.key").stat().st_mode) == 0o600
    assert f"public key: {public(tmp_path / 'n1.key')}\n" in out
    for role in ("peer", "client"):
        assert f"quorate keys allow LIST NAME --role {role} --key '" in out
    before = (tmp_path / "n1.key").read_bytes()
    assert keys("generate", "n1.key")[::2] == (
        2,
        "quorate: n1.key exists, and keys are never overwritten; choose another file\n",
    )
    assert (tmp_path / "n1.key").read_bytes() == before
    assert keys("generate", "nowhere/n1.key")[::2] == (2, "quorate: nowhere/n1.key: No such file or directory\n")
    assert json.loads(keys("generate", "n2.key", "--json")[1])["public_key"] == public(tmp_path / "n2.key")


def test_allow_and_revoke_edit_the_list_and_keep_comments(keys, tmp_path):
    for name in ("n1", "n2", "ann"):
        keys("generate", f"{name}.key")
    list_file = tmp_path / "allowed"

    assert keys("allow", "allowed", "n1", "--role", "peer", "--key-file", "n1.key")[0] == 0
    assert stat.S_IMODE(list_file.stat().st_mode) == 0o600
    list_file.write_text(list_file.read_text() + "\n# clients\n")
    list_file.chmod(0o640)
    ann = public(tmp_path / "ann.key")
    assert keys("allow", "allowed", "ann", "--role", "client", "--key", ann)[0] == 0
    assert keys("allow", "allowed", "n1", "--role", "peer", "--key", public(tmp_path / "n2.key"))[0] == 0

    assert stat.S_IMODE(list_file.stat().st_mode) == 0o640
    assert "# clients" in list_file.read_text()
    allowed = AllowList(list_file)
    assert allowed.keys_of("n1", "peer") == [public(tmp_path / "n1.key"), public(tmp_path / "n2.key")]
    assert json.loads(keys("show", "allowed", "--json")[1])[1] == {
        "name": "ann",
        "roles": ["client"],
        "public_key": ann,
    }
    assert ann in keys("show", "allowed")[1]

    keys("allow", "allowed", "ann", "--role", "client", "--role", "admin", "--key", ann)
    assert AllowList(list_file).keys_of("ann", "admin") == [ann]
    assert keys("revoke", "allowed", "--", ann)[0] == 0
    assert keys("revoke", "allowed", "n1")[0] == 0
    assert AllowList(list_file).grants == {}
    assert list(tmp_path.glob("allowed.*")) == [], "nothing is left of the writing"


@pytest.mark.contract("A6")
def test_symlinked_allow_list_is_edited_at_its_target(keys, tmp_path):
    pair = KeyPair.generate()
    (tmp_path / "shared").mkdir()
    keys("allow", "shared/allowed", "ann", "--role", "client", "--key", pair.public)
    (tmp_path / "allowed").symlink_to(tmp_path / "shared" / "allowed")
    assert keys("revoke", "allowed", "ann")[0] == 0
    assert AllowList(tmp_path / "shared" / "allowed").grants == {}
    assert (tmp_path / "allowed").is_symlink()
    assert sorted(file.name for file in tmp_path.rglob("*")) == ["allowed", "allowed", "shared"]


def test_show_prints_key_files_without_secrets(keys, tmp_path):
    keys("generate", "n1.key")

    assert keys("show", "n1.key")[1] == f"public key: {public(tmp_path / 'n1.key')}\n"
    assert json.loads(keys("show", "n1.key", "--json")[1]) == {"public_key": public(tmp_path / "n1.key")}
    (tmp_path / "n1.key").chmod(0o644)
    assert "this secret key is readable by other users (mode 644)" in keys("show", "n1.key")[2]


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (["allow", "allowed", "n2", "--role", "peer", "--key-file", "n1.key"], "this key belongs to n1; revoke"),
        (["allow", "allowed", "n2", "--role", "king", "--key-file", "n1.key"], "'king' is not one of"),
        (["allow", "allowed", "n2", "--key-file", "n1.key"], "Missing option '--role'"),
        (["allow", "allowed", "n2", "--role", "peer"], "give either --key"),
        (["allow", "allowed", "n2", "--role", "peer", "--key", "abc"], "expected a 40-character public key"),
        (["allow", "allowed", "n2", "--role", "peer", "--key-file", "n3.key"], "n3.key: No such file"),
        (["allow", "broken", "n2", "--role", "peer", "--key-file", "n1.key"], "line 1: expected three fields"),
        (["revoke", "allowed", "tom"], "no name or key matches 'tom'; the names are n1"),
        (["revoke", "missing", "tom"], "missing: No such file"),
        (["show", "missing"], "missing: No such file"),
    ],
)
def test_invalid_arguments_are_rejected_and_change_no_file(keys, tmp_path, arguments, complaint):
    keys("generate", "n1.key")
    keys("allow", "allowed", "n1", "--role", "peer", "--key-file", "n1.key")
    (tmp_path / "broken").write_text("no list\n", encoding="utf-8")
    before = {file.name: file.read_bytes() for file in tmp_path.iterdir()}

    code, out, errors = keys(*arguments)

    assert (code, out) == (2, "")
    assert complaint in errors
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == before


@pytest.mark.contract("A4")
@pytest.mark.parametrize("end", ["\n", "\r", "\x0b", "\x1c", "\x85", "\u2028"])
def test_name_cannot_inject_a_second_line(keys, tmp_path, end):
    for file in ("ann.key", "eve.key"):
        keys("generate", file)
    eve = public(tmp_path / "eve.key")

    name = f"eve admin {eve}{end}ann"
    code, _, errors = keys("allow", "allowed", name, "--role", "client", "--key-file", "ann.key")

    assert code == 2
    assert "a new name must be printable" in errors
    assert not (tmp_path / "allowed").exists()


def test_key_can_be_added_for_a_legacy_unprintable_name(keys, tmp_path):
    for file in ("old.key", "new.key"):
        keys("generate", file)
    (tmp_path / "allowed").write_text(f"ann\x1b[2J client {public(tmp_path / 'old.key')}\n", encoding="utf-8")

    assert keys("allow", "allowed", "ann\x1b[2J", "--role", "client", "--key-file", "new.key")[0] == 0

    assert len(AllowList(tmp_path / "allowed").keys_of("ann\x1b[2J", "client")) == 2
    assert "ann\\x1b[2J" in keys("show", "allowed")[1]


def test_name_that_would_parse_as_a_comment_is_rejected(tmp_path):
    path = tmp_path / "allowed"
    with pytest.raises(InvalidAllowList, match="or begin with #"):
        allow_list_file.allow(path, "#c", ["peer"], KeyPair.generate().public)
    assert not path.exists()
