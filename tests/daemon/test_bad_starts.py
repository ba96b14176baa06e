"""A daemon that cannot start prints the cause in one line, and its exit code identifies the kind of failure."""

import os
import socket

import pytest

from quorate.actors.storage.real_disk import RealDisk
from quorate.raft.storage import store
from quorate.raft.storage.identity import Identity
from tests.support.daemons import free_ports, quorate
from tests.support.waiting import until

PEERS = ("--name", "n1", "--peers", "n1=127.0.0.1:7101,n2=127.0.0.1:7102")
CASES = {
    # what is wrong: exit code, what the line says
    "no name": (2, ["name is not set", "--name", "QUORATE_NAME"]),
    "no members": (2, ["peers is not set", "is new", "--join"]),
    "a value that cannot be": (2, ["election-timeout-ms is '5'", "environment QUORATE_ELECTION_TIMEOUT_MS", "from 10"]),
    "a machine that is none": (2, ["machine is 'json:JSONDecoder' (flag --machine)", "a class with a method apply"]),
    "a plain port for other machines": (2, ["0.0.0.0:", "there are no keys", "--insecure-bind"]),
    "a plain port for clients of other machines": (2, ["0.0.0.0:", "there are no keys", "--insecure-bind"]),
    "a key that others may read": (2, ["this secret key is readable by other users (mode 644)", "chmod 600"]),
    "a board without a port for it": (
        2,
        ["b in peers is a board, but listen-udp and board-keys are not", "boards --help"],
    ),
    "a board without a key": (2, ["board-keys: this file has no key for the board b", "quorate boards create"]),
    "a board that would need data": (2, ["c in peers is a board", "add it to witnesses"]),
    "keys of boards that others may read": (2, ["this secret key is readable by other users (mode 644)"]),
    "the port for members in use": (4, ["cannot listen on 127.0.0.1:", "Address already in use"]),
    "the port for HTTP in use": (4, ["cannot listen on 127.0.0.1:", "Address already in use"]),
    "the port for boards in use": (4, ["cannot listen on 127.0.0.1:", "Address already in use"]),
    "a directory in use": (3, ["data-n1 is in use by another node"]),
    "a directory of another member": (3, ["data-n2: the data directory belongs to 'n2', but was opened for 'n1'"]),
    "a damaged directory": (3, ["identity is damaged at offset 0"]),
    "a directory of somebody else": (3, ["photos exists and is not an empty directory: it holds 'cat.jpg'"]),
    "a directory that cannot be made": (3, ["/proc/nowhere", "choose another --data-dir"]),
}


@pytest.fixture(scope="module")
def ends(tmp_path_factory):
    """What each of the bad starts has come to; all at once, since most of it is waiting for Python."""
    folder = tmp_path_factory.mktemp("bad-starts")
    (folder / "n1.key").write_text("x" * 40, encoding="utf-8")
    os.chmod(folder / "n1.key", 0o644)
    (folder / "allowed").write_text("", encoding="utf-8")
    (folder / "damaged").mkdir()
    (folder / "damaged" / "identity").write_bytes(b"no identity at all")
    (folder / "photos").mkdir()
    (folder / "photos" / "cat.jpg").write_bytes(b"a cat")
    disk = RealDisk(folder / "data-n2")
    store.create(disk, Identity("n2", 1, False))
    disk.close()
    (folder / "board-keys").write_text(f"c {'0f' * 32}\n", encoding="utf-8")
    os.chmod(folder / "board-keys", 0o600)
    (folder / "open-keys").write_text(f"b {'0f' * 32}\n", encoding="utf-8")
    os.chmod(folder / "open-keys", 0o644)
    taken_udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    taken_udp.bind(("127.0.0.1", 0))
    taken = socket.create_server(("127.0.0.1", 0))
    taken_address = f"127.0.0.1:{taken.getsockname()[1]}"
    ports = iter(free_ports(3 * len(CASES) + 3))

    def start(*options, **environment):
        listen = {name: f"127.0.0.1:{next(ports)}" for name in ("--listen", "--client-listen", "--http")}
        given = list(options)
        for name, address in listen.items():
            if name not in given:
                given += [name, address]
        if "--data-dir" not in given:
            given += ["--data-dir", str(folder / "new")]
        return quorate("serve", *given, environment=environment, stderr=-1, stdout=-1)

    in_use = start(*PEERS, "--data-dir", folder / "data-n1")
    until(lambda: (folder / "data-n1" / "identity").exists())
    keys = ("--allow-list", folder / "allowed", "--key-file")
    with_board = ("--name", "n1", "--peers", "n1=127.0.0.1:7101,b=udp://127.0.0.1:7400")
    with_c = ("--name", "n1", "--peers", "n1=127.0.0.1:7101,c=udp://127.0.0.1:7400")
    udp = ("--listen-udp", "127.0.0.1:0", "--board-keys")
    udp_taken = ("--listen-udp", f"127.0.0.1:{taken_udp.getsockname()[1]}", "--board-keys")
    processes = {
        "no name": start(),
        "no members": start("--name", "n1"),
        "a value that cannot be": start(*PEERS, QUORATE_ELECTION_TIMEOUT_MS="5"),
        "a machine that is none": start(*PEERS, "--machine", "json:JSONDecoder"),
        "a plain port for other machines": start(*PEERS, "--listen", "0.0.0.0:0"),
        "a plain port for clients of other machines": start(*PEERS, "--client-listen", "0.0.0.0:0"),
        "a key that others may read": start(*PEERS, *keys, folder / "n1.key"),
        "a board without a port for it": start(*with_board),
        "a board without a key": start(*with_board, "--witnesses", "b", *udp, folder / "board-keys"),
        "a board that would need data": start(*with_c, *udp, folder / "board-keys"),
        "keys of boards that others may read": start(*with_board, "--witnesses", "b", *udp, folder / "open-keys"),
        "the port for members in use": start(*PEERS, "--listen", taken_address),
        "the port for HTTP in use": start(*PEERS, "--http", taken_address),
        "the port for boards in use": start(*PEERS, *udp_taken, folder / "board-keys"),
        "a directory in use": start(*PEERS, "--data-dir", folder / "data-n1"),
        "a directory of another member": start(*PEERS, "--data-dir", folder / "data-n2"),
        "a damaged directory": start(*PEERS, "--data-dir", folder / "damaged"),
        "a directory of somebody else": start(*PEERS, "--data-dir", folder / "photos", "--sync", "never"),
        "a directory that cannot be made": start(*PEERS, "--data-dir", "/proc/nowhere"),
    }
    found = {}
    for name, process in processes.items():
        out, errors = process.communicate(timeout=60)
        found[name] = (process.returncode, out, errors)
    in_use.kill()
    in_use.communicate()
    taken.close()
    taken_udp.close()
    found["made"] = (folder / "new").exists()
    found["photos"] = [file.name for file in (folder / "photos").iterdir()]
    return found


@pytest.mark.parametrize("name", CASES)
def test_failed_start_prints_one_line_and_sets_the_exit_code(ends, name):
    code, parts = CASES[name]

    ended, out, errors = ends[name]

    assert (ended, out) == (code, ""), errors
    (line,) = errors.splitlines()
    assert line.startswith("quorate: ")
    assert all(part in line for part in parts), line


@pytest.mark.contract("A1")
def test_failed_start_creates_no_directory_or_files(ends):
    assert ends["made"] is False
    assert ends["photos"] == ["cat.jpg"]
