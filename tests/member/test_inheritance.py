"""A forked child keeps nothing of a member's, and loses nothing of the host's."""

import sys

import pytest

from tests.member.host_program import run_host
from tests.support.daemons import free_ports

pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")]

# To the library, this is a fork from C. A real one leaves the GIL in whatever state the other threads had it.
WITHOUT_HOOKS = """
from unittest import mock
with mock.patch("os.register_at_fork"):
    import quorate.actors.runtime.forks
"""
COMMON = """
import gc, os, socket, sys, threading, warnings
from concurrent.futures import ThreadPoolExecutor
from quorate.actors.runtime import background, forks
from quorate import Client

warnings.filterwarnings("ignore", ".*fork")
PORTS = {ports}
ENDPOINT, HTTP = (f"127.0.0.1:{{port}}" for port in PORTS[1:])
SETTINGS.update(client_listen=ENDPOINT, http=HTTP)

def in_child(action):
    if not (child := os.fork()):
        print(action(), flush=True)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0

def files():
    return {{os.path.realpath(f"/proc/self/fd/{{name}}") for name in os.listdir("/proc/self/fd")}}
"""
both_kinds = pytest.mark.parametrize("before", ["", WITHOUT_HOOKS], ids=["os.fork", "from C"])


def run(folder, program, before=""):
    ports = free_ports(3)
    return run_host(folder, COMMON.format(ports=ports) + program, before, ports[0])


@both_kinds
def test_child_keeps_only_the_hosts_sockets_and_files(tmp_path, before):
    program = """
from quorate.transport_zmq.sockets.address import Address, resolve
from quorate.transport_zmq.sockets.datagrams import DatagramPort

def kept():
    forks.this_process()
    new = [name for name in files() if f"/processes/{os.getpid()}." not in name]  # its own entry in the roster
    sockets = [name for name in new if "socket:" in name and name.rpartition("/")[2] not in earlier]
    return len(sockets), [name for name in new if "/data/" in name], os.get_blocking(own.fileno()), own.getpeername()[0]

earlier = {name.rpartition("/")[2] for name in files()}
with Member(**SETTINGS), Client(ENDPOINT, discover=False) as client:
    client.put("key", "value", timeout=30)
    boards = background.call(lambda: DatagramPort(Address("127.0.0.1", 0), resolve, print))
    own = socket.create_connection(("127.0.0.1", PORTS[1]))
    socket.setdefaulttimeout(30)
    in_child(kept)
    assert client.get("key", 30) == b"value"
"""
    assert run(tmp_path, program, before) == "(1, [], True, '127.0.0.1')\n"


def test_child_keeps_a_file_that_has_taken_the_number_of_a_withheld_one(tmp_path):
    program = """
def reuse():
    os.dup2(1, number)
    forks.this_process()
    return os.path.sameopenfile(1, number)

number = forks.withhold(os.open("file", os.O_CREAT))
in_child(reuse)
"""
    assert run(tmp_path, program, WITHOUT_HOOKS) == "True\n"


def test_close_frees_the_directory_while_an_untouched_child_lives(tmp_path):
    program = """
reader, writer = os.pipe()
with Member(Visits, **SETTINGS) as member:
    member.calls.add(timeout=30)
    if not os.fork():
        os.close(writer)
        os.read(reader, 1)
        os._exit(0)
SETTINGS.update(listen="127.0.0.1:0", client_listen=None, http=None)  # the child still has the ports
with Member(Visits, **SETTINGS) as member:
    print(member.calls.add(timeout=30))
"""
    assert run(tmp_path, program, WITHOUT_HOOKS) == "2\n"


def test_threads_make_their_first_calls_at_once_after_a_fork_from_c(tmp_path):
    program = """
import gevent

def use(_):
    together.wait()
    return client.get("key", 30)

def child():
    with ThreadPoolExecutor(4) as pool:
        seen = set(pool.map(use, range(4)))
    with Client(ENDPOINT) as new:
        return {*seen, new.get("key", 30), client.get("key", 30)}, hooks, gevent.get_hub() is hub

together, hooks, hub = threading.Barrier(4), [], gevent.get_hub()
forks.on_fork(lambda: hooks.append("ran"))
with Member(**SETTINGS), Client(ENDPOINT) as client:
    client.put("key", "value", timeout=30)
    in_child(child)
    in_child(lambda: client.get("key", 30))
"""
    assert run(tmp_path, program, WITHOUT_HOOKS) == "({b'value'}, ['ran'], False)\nb'value'\n"


@both_kinds
def test_normal_exit_of_a_child_leaves_the_parent_alone(tmp_path, before):
    program = """
from pathlib import Path
from quorate.actors.storage.real_disk import DirectoryInUse, RealDisk

with Member(**SETTINGS) as member, Client(ENDPOINT) as client:
    client.put("key", "value", timeout=30)
    if not os.fork():
        gc.collect()
        sys.exit()
    assert os.wait()[1] == 0
    try:
        RealDisk(next(Path("data").rglob("lock")).parent)
    except DirectoryInUse:
        with Client(ENDPOINT) as new:
            print(client.get("key", 30), new.get("key", 30))
"""
    assert run(tmp_path, program, before) == "b'value' b'value'\n"


def test_child_that_monkey_patches_runs_a_member_despite_locks_held_at_the_fork(tmp_path):
    program = """
from collections import defaultdict
from pykka import ActorRegistry
from quorate import query

class Pages(Machine):
    views: defaultdict[str, int]

    @query
    def count(self) -> int:
        return self.views["home"]

def child():
    from gevent import monkey
    monkey.patch_all(ssl=False)
    with Member(Pages, **SETTINGS) as member:
        return member.calls.count(timeout=30)

with Member(Pages, **SETTINGS):
    pass
with ActorRegistry._actor_refs_lock:
    in_child(child)
"""
    assert run(tmp_path, program) == "0\n"
