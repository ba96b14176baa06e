"""How processes find the owner of a directory, and who gets in. Each rendezvous here stands for a process."""

import errno
import os
import shutil
import stat
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import gevent
import msgpack
import pytest
from gevent import socket

from quorate import DirectoryInUse
from quorate.actors.storage.ownership import check_may_begin
from quorate.actors.storage.real_disk import RealDisk
from quorate.member.sharing import loopback, notices, private_place, rendezvous
from quorate.member.sharing.protocol import Receiver
from quorate.system import files, local_sockets
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("W4")

IN_DIRECTORY = pytest.param("directory", marks=pytest.mark.posix)
PRIVATE = pytest.param("private", marks=pytest.mark.posix)
LOOPBACK = "loopback"


def over(*ways):
    return pytest.mark.parametrize("host", ways, indirect=True)


class Inbox(Receiver):
    def __init__(self, pipe):
        self.notes = []
        self.is_closed = False
        pipe.open(self)

    def on_note(self, note):
        self.notes.append(note)

    def closed(self):
        self.is_closed = True


class Host:
    def __init__(self, directory, cleanup):
        self.directory = directory
        self.address = directory / "processes" / "address"
        self.folder = local_sockets.private_folders()[0]
        self.accepted = []
        self.cleanup = cleanup

    def process(self, directory=None):
        process = rendezvous.DirectoryRendezvous(directory or self.directory)
        rendezvous._directories.discard(process._name)
        return self.cleanup.enter_context(closing(process))

    def own(self):
        owner = self.process()
        assert owner.lock()
        owner.listen(lambda pipe: self.accepted.append(self.cleanup.enter_context(closing(pipe))))
        return owner

    def attach(self):
        """Return both ends of a new pipe."""
        pipe = self.cleanup.enter_context(closing(until(self.process().connect)))
        return pipe, until(lambda: self.accepted).pop()

    @property
    def entrance(self):
        return self.folder / local_sockets.unique_name(self.directory)

    def dial(self):
        port = int(notices.read(self.entrance).split()[0])
        connection = self.cleanup.enter_context(socket.socket())
        connection.settimeout(T)
        connection.connect((loopback.HOST, port))
        return connection


@pytest.fixture
def host(request, monkeypatch):
    monkeypatch.setattr(private_place, "CHECK_S", 0.01)
    monkeypatch.setattr(loopback, "CONNECT_S", T)
    monkeypatch.setattr(loopback, "PROOF_S", 10 * T)
    monkeypatch.setattr(loopback, "LINGER_S", T)
    with TemporaryDirectory() as temporary, ExitStack() as cleanup:  # `tmp_path` may be too long for a socket
        monkeypatch.setenv("TMPDIR", temporary)
        if request.param == LOOPBACK:
            monkeypatch.setattr(local_sockets, "HAS_UNIX_SOCKETS", False)
            monkeypatch.setattr(local_sockets, "open_directory", lambda directory: None)
        if request.param == "private":
            monkeypatch.setattr(local_sockets, "short_path", lambda directory, descriptor: directory)
        yield Host(Path(temporary, "long" * 30 if request.param == "private" else "data"), cleanup)
    gevent.sleep(0.01)  # closed pipes linger until the loop has run


def failing(code):
    def fail(*arguments, **keywords):
        raise OSError(code, os.strerror(code))

    return fail


def fail_to_stat(monkeypatch, name, code):
    def refusing(real):
        return lambda path, **keywords: (failing(code) if Path(str(path)).name == name else real)(path, **keywords)

    monkeypatch.setattr(os, "stat", refusing(os.stat))
    monkeypatch.setattr(os, "lstat", refusing(os.lstat))


def read_to_end(connection):
    data = b""
    with suppress(ConnectionError):
        while more := connection.recv(1024):
            data += more
    return data


@over(IN_DIRECTORY, PRIVATE, LOOPBACK)
def test_one_process_owns_at_a_time_and_the_last_leaves_nothing(host):
    owner = host.own()
    assert not host.process().lock()
    host.attach()
    check_may_begin(host.directory)

    owner.unlock()

    assert host.process().connect() is None
    host.own()
    host.attach()
    host.cleanup.close()
    assert not list(host.directory.iterdir())
    assert not host.entrance.exists()


@over(IN_DIRECTORY, LOOPBACK)
def test_last_message_arrives_although_its_sender_has_not_read_everything(host):
    host.own()
    near, far = host.attach()
    near.send(("note", "unread"))

    far.send(("note", "last"))
    far.close()
    far.close()

    inbox = Inbox(near)
    until(lambda: inbox.is_closed)
    assert inbox.notes == ["last"]


@over(PRIVATE, LOOPBACK)
def test_copy_never_leads_to_the_owner_of_the_original(host):
    host.own()
    copy = shutil.copytree(host.directory, host.directory.with_name("copy"), copy_function=shutil.copyfile)

    assert host.process(copy).connect() is None
    with notices.post(copy / "processes" / "address", str(host.folder)), pytest.raises(OSError, match="cannot use"):
        host.process(copy).connect()
    assert host.process(copy).lock()


@over(IN_DIRECTORY, PRIVATE, LOOPBACK)
@pytest.mark.parametrize("text", [rb"C:\Users\Ann\AppData\Local\quorate-processes", b"nowhere: old", b"/\0\xff/x"])
def test_notice_of_a_killed_owner_or_another_system_is_ignored(host, text):
    host.address.parent.mkdir(parents=True)
    host.address.write_bytes(text)

    assert host.process().connect() is None
    host.own()
    host.attach()


@over(PRIVATE, LOOPBACK)
def test_owner_listens_again_after_a_cleaner_of_temporary_files(host):
    host.own()
    near, far = host.attach()

    files.delete(host.entrance)

    with pytest.raises(OSError, match="in one container"):  # which is all that another container ever sees
        host.process().connect()
    until(host.entrance.exists)
    host.attach()
    inbox = Inbox(far)
    near.send(("note", "still open"))
    until(lambda: inbox.notes)


@over(PRIVATE)
def test_full_disk_hides_the_owner_only_from_another_tmpdir(host, monkeypatch, logged):
    with monkeypatch.context() as full:
        full.setattr(files, "write_at", failing(errno.ENOSPC))
        host.own()
        host.attach()
    assert sum("No space left" in line for line in logged) == 1

    monkeypatch.delenv("TMPDIR")
    host.attach()


@over(PRIVATE)
@pytest.mark.parametrize("flaw", ["is a symlink", "is open to other users"])
def test_folder_that_is_not_private_is_refused_and_every_process_learns_why(host, monkeypatch, logged, flaw):
    real = local_sockets.private_folders
    monkeypatch.setattr(local_sockets, "private_folders", lambda *hint: real(*hint)[:1])
    other = host.folder.with_name("t")
    other.mkdir(0o700)
    if flaw == "is a symlink":
        host.folder.symlink_to(other)
    else:
        host.folder.mkdir()
        host.folder.chmod(0o777)

    host.own()

    with pytest.raises(OSError, match=f"no socket can be opened .*{flaw}.* set TMPDIR"):
        host.process().connect()
    assert any(flaw in line for line in logged)
    assert not host.entrance.exists()
    monkeypatch.setenv("TMPDIR", str(other))
    until(lambda: list(other.glob("*/*")))
    host.attach()


@over(PRIVATE)
def test_folder_of_another_user_is_not_private(host, monkeypatch):
    host.folder.mkdir(0o700)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)

    with pytest.raises(OSError, match="belongs to another user"):
        local_sockets.make_private_folder(host.folder)


def ignore_modes(monkeypatch):
    monkeypatch.setattr(Path, "chmod", lambda path, mode: os.chmod(path, 0o777 if path.name == "socket" else mode))


def put_peers_in_another_user_namespace(monkeypatch):
    """They have another id there, and the volume shows its files as their own."""
    monkeypatch.setattr(local_sockets, "is_own", lambda status: True)
    monkeypatch.setattr(local_sockets, "_has_same_user_ids", lambda pid: False)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)


@pytest.mark.linux
@over(IN_DIRECTORY)
def test_owner_of_the_files_attaches_from_another_user_namespace(host, monkeypatch):
    host.own()
    put_peers_in_another_user_namespace(monkeypatch)

    host.attach()


@pytest.mark.linux
@over(IN_DIRECTORY)
def test_mount_that_ignores_modes_keeps_the_socket_for_those_whom_the_kernel_identifies(host, monkeypatch):
    ignore_modes(monkeypatch)
    host.own()
    assert (host.directory / "socket").is_socket(), "earlier releases and other containers look only there"
    host.attach()

    put_peers_in_another_user_namespace(monkeypatch)

    check_both_ends_refuse(host)


@over(IN_DIRECTORY)
def test_mount_that_ignores_modes_gets_no_socket_if_the_kernel_identifies_nobody(host, monkeypatch):
    ignore_modes(monkeypatch)
    monkeypatch.setattr(local_sockets, "peer_of", lambda connection: local_sockets.Peer())

    host.own()

    assert not (host.directory / "socket").exists()
    host.attach()


@pytest.mark.linux
@over(IN_DIRECTORY)
def test_both_ends_refuse_another_user_to_whom_a_mount_shows_the_socket_as_its_own(host, monkeypatch):
    host.own()
    monkeypatch.setattr(local_sockets, "is_own", lambda status: True)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)

    check_both_ends_refuse(host)


def check_both_ends_refuse(host):
    with pytest.raises(DirectoryInUse, match="another user"):
        host.process().connect()
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(T)
        connection.connect(str(host.directory / "socket"))
        assert read_to_end(connection) == b""
    assert not host.accepted


@over(IN_DIRECTORY)
def test_file_is_locked_where_a_directory_cannot_be(host, monkeypatch):
    def try_lock(file, real=files.try_lock, **keywords):
        return (failing(errno.EBADF) if stat.S_ISDIR(os.fstat(file).st_mode) else real)(file, **keywords)

    monkeypatch.setattr(files, "try_lock", try_lock)

    host.own()

    assert not host.process().lock()
    host.attach()


@over(IN_DIRECTORY)
def test_failure_to_lock_or_to_connect_is_named(host, monkeypatch):
    host.own()
    monkeypatch.setattr(local_sockets, "unix_socket", failing(errno.EMFILE))
    with pytest.raises(OSError, match="Too many open files"):
        host.process().connect()

    monkeypatch.setattr(local_sockets, "open_directory", failing(errno.EIO))
    with closing(RealDisk(host.directory)), pytest.raises(DirectoryInUse, match=os.strerror(errno.EIO)):
        host.process().lock()


@over(IN_DIRECTORY, PRIVATE, LOOPBACK)
def test_waiting_process_follows_a_directory_that_was_replaced(host):
    waiting = host.process()
    host.directory.rename(host.directory.with_name("old"))

    host.own()

    assert not waiting.lock()
    until(waiting.connect).close()


@over(LOOPBACK)
@pytest.mark.parametrize("answer", ["a message", "the owner's proof"])
def test_port_admits_nobody_without_the_secret(host, answer):
    host.own()
    connection = host.dial()
    connection.sendall(bytes(loopback.TOKEN_BYTES))
    with connection.makefile("rb") as stream:
        proof = stream.read(2 * loopback.TOKEN_BYTES)[loopback.TOKEN_BYTES :]

    connection.sendall(msgpack.packb([["note", bytes(100)]]) if answer == "a message" else proof)

    assert read_to_end(connection) == b""
    assert not host.accepted
    assert notices.read(host.address) == str(host.folder), "the secret stays out of the directory"


@over(LOOPBACK)
def test_process_does_not_attach_to_a_port_that_lacks_the_secret(host, tmp_path):
    host.own()
    port, _ = notices.read(host.entrance).split()

    with notices.post(tmp_path / "other", f"{port} {'0' * 64}"), pytest.raises(OSError, match="another program"):
        loopback.connect(tmp_path / "other")


@over(LOOPBACK)
def test_silent_connections_are_limited_and_keep_nobody_out(host, monkeypatch):
    monkeypatch.setattr(loopback, "MAX_UNPROVEN", 3)
    owner = host.own()
    oldest, *_, newest = (host.dial() for _ in range(4))
    assert read_to_end(oldest) == b""
    host.attach()

    monkeypatch.setattr(loopback, "PROOF_S", 0.01)
    assert read_to_end(host.dial()) == b""

    owner.unlock()
    assert read_to_end(newest) == b""


@over(LOOPBACK)
def test_owner_sweeps_the_secrets_of_killed_owners(host, tmp_path):
    (tmp_path / "killed").touch()
    with loopback.listen(tmp_path / "living", host.accepted.append):
        for path in tmp_path.iterdir():
            os.utime(path, (10**9, 10**9))

        loopback.listen(tmp_path / "new", host.accepted.append).close()

        assert os.listdir(tmp_path) == ["living"]


@over(PRIVATE)
def test_root_is_refused_instead_of_waiting_to_take_over_from_another_user(host, monkeypatch):
    host.own()
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)  # like root, it can still read every file

    with pytest.raises(DirectoryInUse, match="another user"):
        host.process().connect()


@over(PRIVATE)
def test_user_who_may_not_read_the_notice_learns_why_it_waits(host, monkeypatch):
    host.own()
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    fail_to_stat(monkeypatch, "address", errno.EACCES)

    with pytest.raises(OSError, match=r"may not read .* as one user"):
        host.process().connect()


@over(IN_DIRECTORY)
def test_unusable_socket_in_the_directory_does_not_hide_the_private_one(host, monkeypatch):
    with monkeypatch.context() as mount:
        fail_to_stat(mount, "socket", errno.ENOTSUP)
        host.own()
        host.attach()


@over(IN_DIRECTORY)
@pytest.mark.parametrize(("real", "link"), [("short", "long" * 30), ("long" * 30, "short")], ids=["long", "short"])
def test_processes_meet_although_only_one_has_a_path_that_fits_a_socket(host, monkeypatch, real, link):
    monkeypatch.setattr(local_sockets, "open_directory", lambda directory: None)  # so it has no alias, as on macOS
    parent = host.directory.parent
    (parent / real).mkdir()
    (parent / link).symlink_to(real)
    host.directory = parent / "short"
    host.own()

    host.directory = parent / ("long" * 30)
    host.attach()
