"""Where an account keeps its secret, and when that file is refused."""

import os
import socket
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

import pytest

from quorate import KeyFileError, NoAccountSecret
from quorate.system import accounts
from quorate.transport_zmq.security import account
from tests.support.accounts import OTHER, as_other_account

pytestmark = pytest.mark.contract("A10")

RACERS = 8


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return tmp_path / "state" / "quorate" / "secret"


@pytest.fixture
def shared(monkeypatch):
    """A temporary directory that every account can use, with a home in it that is not there yet."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o1777)
        monkeypatch.setattr(tempfile, "tempdir", folder)
        monkeypatch.delenv("XDG_STATE_HOME")
        monkeypatch.setenv("HOME", f"{folder}/home")
        yield Path(folder)


def test_racing_starts_agree_on_one_secret(file):
    barrier = Barrier(RACERS)

    def start(_):
        barrier.wait()
        return account.secrets().fingerprints

    with ThreadPoolExecutor(RACERS) as pool:
        found = list(pool.map(start, range(RACERS)))

    assert found == [account.secrets().fingerprints] * RACERS
    assert list(file.parent.iterdir()) == [file]


@pytest.mark.posix
def test_secret_is_private_whatever_the_umask(file):
    umask = os.umask(0)
    try:
        account.secrets()
    finally:
        os.umask(umask)

    assert [each.stat().st_mode & 0o777 for each in (file.parent, file)] == [0o700, 0o600]


@pytest.mark.parametrize(
    ("spoil", "problem"),
    [
        pytest.param(lambda file: file.write_text(""), "is damaged", id="empty"),
        pytest.param(lambda file: file.write_text(file.read_text()[:60]), "is damaged", id="truncated"),
        pytest.param(lambda file: file.write_bytes(b"\xff\0\xfe"), "cannot be read", id="binary"),
        pytest.param(lambda file: file.chmod(0o644), "is open to other accounts", id="open", marks=pytest.mark.posix),
    ],
)
def test_unusable_secret_is_refused_until_it_is_deleted(file, spoil, problem):
    old = account.secrets().fingerprints
    text = file.read_text()
    spoil(file)

    with pytest.raises(KeyFileError, match=f"{problem}.*; delete it") as caught:
        account.secrets()
    assert str(file) in str(caught.value)
    assert text[20:40] not in str(caught.value)

    file.unlink()
    assert account.secrets().fingerprints != old


@pytest.mark.posix
@pytest.mark.system
class TestOtherAccounts:
    def test_process_that_changes_user_loses_the_secret(self, shared):
        first = account.secrets()
        with as_other_account():
            second = account.secrets()
            assert account.secrets().fingerprints == second.fingerprints != first.fingerprints

        assert first.path == shared / "home/.local/state/quorate/secret"
        assert second.path == shared / f"quorate-{OTHER}/secret"

    def test_root_neither_writes_nor_reads_in_the_home_that_sudo_has_kept(self, shared, monkeypatch):
        home = shared / "home"
        with as_other_account():
            home.mkdir()
        monkeypatch.setattr("pwd.getpwuid", lambda _: type("Entry", (), {"pw_dir": str(shared / "root")}))

        assert account.secrets().path == shared / "root/.local/state/quorate/secret"
        assert list(home.iterdir()) == []

        with as_other_account():
            assert account.secrets().path.is_relative_to(home)
        assert not account.secrets().path.is_relative_to(home)

    def test_secret_that_another_account_has_put_there_is_refused(self, shared):
        with as_other_account():
            theirs = account.secrets().path
        os.chown(theirs.parent, 0, 0)

        with pytest.raises(KeyFileError, match="belongs to another account"):
            account.secrets()

    def test_account_without_a_folder_is_told_to_name_one(self, shared, monkeypatch):
        (shared / "home").mkdir(0o755)
        (shared / f"quorate-{OTHER}").mkdir()
        (shared / f"quorate-{OTHER}").chmod(0o777)

        with as_other_account():
            with pytest.raises(NoAccountSecret, match="set XDG_STATE_HOME"):
                account.secrets()
            monkeypatch.setenv("XDG_STATE_HOME", str(shared / "state"))
            assert account.secrets().path == shared / "state/quorate/secret"

    @pytest.mark.linux
    def test_only_an_open_connection_of_this_account_is_its_own(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            server = listener.getsockname()
            with as_other_account():
                other = socket.socket()
            with other, socket.create_connection(server) as own:
                other.connect(server)
                others_address = other.getsockname()
                assert accounts.is_own_connection(own.getsockname(), server)
                assert not accounts.is_own_connection(others_address, server)
                other.close()  # the kernel now reports it as root's
                assert not accounts.is_own_connection(others_address, server)
                assert not accounts.is_own_connection(server, ("127.0.0.1", 1))  # only the listener matches
