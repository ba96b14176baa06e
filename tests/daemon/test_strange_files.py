"""Strange settings, keys and allow-lists: their size is limited, and errors take one line."""

import json
import os
import subprocess
import sys

import pytest

from quorate.runtime import settings_file
from quorate.runtime.errors import SettingsError, SettingsFileError
from quorate.runtime.settings import gather
from quorate.transport_zmq.errors import AllowListExposed, InvalidAllowList, KeyFileError
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.security.keys import KeyPair

pytestmark = pytest.mark.contract("A6")
SECRET = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"


@pytest.fixture
def allowed(tmp_path):
    path = tmp_path / "allowed"
    path.write_text(f"n1 peer {KeyPair.generate().public}\n", encoding="utf-8")
    path.chmod(0o600)
    return AllowList(path)


def test_oversized_allow_list_is_rejected_without_a_full_read(allowed):
    before = allowed.grants
    os.truncate(allowed.path, 1 << 40)
    with pytest.raises(KeyFileError, match="at most 4,194,304 bytes"):
        allowed.reload()
    assert allowed.grants == before


def test_allow_list_replaced_by_a_fifo_is_rejected_without_blocking(allowed):
    before = allowed.grants
    allowed.path.unlink()
    os.mkfifo(allowed.path)
    with pytest.raises(KeyFileError, match="not a regular file"):
        allowed.reload()
    assert allowed.grants == before


def test_world_writable_allow_list_is_rejected_and_group_writable_is_flagged(allowed):
    before = allowed.grants
    allowed.path.write_text("# nobody\n", encoding="utf-8")
    allowed.path.chmod(0o666)
    with pytest.raises(AllowListExposed, match=r"everyone can write .*mode 666.*chmod 644"):
        allowed.reload()
    assert allowed.grants == before

    for mode, is_shared in ((0o664, True), (0o644, False), (0o440, False)):
        allowed.path.chmod(mode)
        allowed.reload()
        assert allowed.is_shared is is_shared


def test_error_for_a_long_line_is_truncated(tmp_path):
    (tmp_path / "allowed").write_text(f"n1 {'x' * 1_000_000} {SECRET}\n", encoding="utf-8")
    with pytest.raises(InvalidAllowList) as caught:
        AllowList(tmp_path / "allowed")
    assert len(str(caught.value)) < 500


def settings(folder, text):
    (folder / "node.toml").write_text(text, encoding="utf-8")
    return gather({"config": str(folder / "node.toml")}, {})


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("name = " + "[" * 60_000, "nested"),
        ("name = " + "{a=" * 20_000, "nested"),
        ("[" * 60_000, "not valid TOML"),
        ("name = 0x" + "f" * 60_000, "digits"),
        ("name = " + "9" * 60_000, "digits"),
        ("name = 1" + "\n" * 65_536, "65,536 bytes"),
        ('name = """' + "[" * 60_000, "not valid TOML"),
    ],
)
def test_settings_file_that_exceeds_a_limit_of_the_parser_is_rejected_in_one_line(text, problem, tmp_path):
    with pytest.raises(SettingsFileError, match=problem) as caught:
        settings(tmp_path, text)
    assert len(str(caught.value).splitlines()) == 1


def test_error_for_a_long_value_is_truncated(tmp_path):
    for text in ('"' + "a" * 60_000 + '" = 1', "snapshot-entries = [" + "1," * 30_000 + "]"):
        with pytest.raises(SettingsError) as caught:
            settings(tmp_path, text)
        assert len(str(caught.value)) < 2_500
    assert settings_file.MAX_FILE_BYTES == 65_536


def quorate(folder, *arguments):
    command = [sys.executable, "-P", "-m", "quorate", *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize(
    "arguments",
    [
        ("get", "x", "--endpoints", "127.0.0.1:1", "--server-key", "k", "--key-file", SECRET),
        ("keys", "show", SECRET),
        ("keys", "allow", "allowed", "n1", "--role", "peer", "--key-file", SECRET),
        ("keys", "show", SECRET.replace("r", "/")),
    ],
)
def test_secret_key_given_instead_of_its_path_is_not_echoed(arguments, tmp_path):
    ended = quorate(tmp_path, *arguments)
    assert ended.returncode == 2
    assert "not the key" in ended.stderr
    assert SECRET[5:] not in ended.stdout + ended.stderr


def test_path_that_resembles_a_key_is_shown_if_the_file_exists(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    name = "a(strange)name+of+a+file%that+is+there"
    (tmp_path / name).write_text("no key", encoding="utf-8")
    (tmp_path / name).chmod(0o600)
    with pytest.raises(KeyFileError, match="contains no secret key") as caught:
        KeyPair.load(tmp_path / name)
    assert name in str(caught.value)


def test_working_directory_is_searched_last_for_the_machine(tmp_path):
    (tmp_path / "json.py").write_text("raise SystemExit('the wrong module')", encoding="utf-8")
    (tmp_path / "own_machine.py").write_text("import json\nfrom quorate import KeyValue as Own\n", encoding="utf-8")
    script = (
        "import sys; sys.path = [each for each in sys.path if each]; sys.modules.pop('json', None)\n"
        "from quorate.actors.machine import import_machine\n"
        "sys.modules.pop('json', None)\n"
        "print(import_machine('own_machine:Own').__name__, sys.modules['json'].__file__)"
    )
    ended = subprocess.run(
        [sys.executable, "-P", "-c", script], cwd=tmp_path, capture_output=True, text=True, timeout=60
    )
    assert ended.stdout.startswith("KeyValue ") and str(tmp_path) not in ended.stdout, ended.stderr
    assert json.__file__ in ended.stdout
