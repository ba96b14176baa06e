"""Programs that set gevent up in their own way: monkey-patched, or on another event loop."""

import os
import sys

import pytest

from tests.support.timeouts import run

PATCH = "from gevent import monkey; monkey.patch_all()"

# A disk that hangs must not hang the event loop.
PROGRAM = """
import os
import sys
import gevent
from gevent import monkey

here = monkey.get_original("_thread", "get_ident")
sync, loop, threads = os.fdatasync, here(), set()
disk = monkey.get_original("_thread", "allocate_lock")()

def fdatasync(file):
    threads.add(here())
    with disk:
        sync(file)

with LocalCluster(1, directory=sys.argv[1]) as cluster:
    cluster.put("key", "1", timeout=20)
    os.fdatasync = fdatasync
    disk.acquire()
    writing = gevent.spawn(cluster.put, "key", "2", timeout=20)
    while not threads:
        gevent.sleep(0.001)
    disk.release()
    writing.get()
    assert cluster.get("key", 20) == b"2"
print(len(threads), loop in threads)
"""


@pytest.mark.parametrize(
    "lines", [(PATCH, "from quorate import LocalCluster"), ("from quorate import LocalCluster", PATCH)]
)
@pytest.mark.posix
def test_disk_io_runs_on_a_dedicated_thread(lines, tmp_path):
    command = [sys.executable, "-c", "\n".join([*lines, PROGRAM]), str(tmp_path)]
    ended = run(command, 20, None)
    assert (ended.stdout, ended.stderr, ended.returncode) == ("1 False\n", "", 0)


def test_cluster_rejects_an_unsupported_event_loop_and_names_one_that_works():
    program = "from quorate import LocalCluster; LocalCluster()"
    ended = run([sys.executable, "-c", program], 20, {**os.environ, "GEVENT_LOOP": "libuv"})
    told = "GEVENT_LOOP is 'libuv'; it must be libev-cext, unless the cluster has background=True"
    assert ended.stderr.splitlines()[-1] == f"quorate.InvalidConfig: {told}"

    ended = run([sys.executable, "-c", program], 20, {**os.environ, "GEVENT_LOOP": "libev-cext"})
    assert (ended.stderr, ended.returncode) == ("", 0)


ON_LIBUV = """
import gevent

gevent.sleep(0)
from quorate import Client, LocalCluster

with LocalCluster(1, listen=True) as cluster, Client(cluster.endpoints) as client:
    cluster.put("key", "value", timeout=20)
    print(client.get("key", 20), gevent.config.loop.__module__)
"""


@pytest.mark.contract("W2")
def test_program_on_libuv_keeps_its_loop_and_can_use_a_background_cluster():
    ended = run([sys.executable, "-c", ON_LIBUV], 20, {**os.environ, "GEVENT_LOOP": "libuv"})
    assert (ended.stdout, ended.stderr, ended.returncode) == ("b'value' gevent.libuv.loop\n", "", 0)


@pytest.mark.windows
@pytest.mark.contract("W2")
@pytest.mark.parametrize(
    ("beginning", "environment"),
    [(PATCH, {}), ("import gevent; gevent.sleep(0)", {"GEVENT_LOOP": "libev-cext"})],
    ids=["patched", "started"],
)
def test_cluster_runs_in_a_program_that_used_gevent_first(beginning, environment):
    program = f"{beginning}; from quorate import LocalCluster; LocalCluster(1).put('key', 'value', timeout=20)"
    ended = run([sys.executable, "-c", program], 20, {**os.environ, **environment})
    assert (ended.stderr, ended.returncode) == ("", 0)


FORKED = """
import os
import subprocess
import gevent

with LocalCluster(1) as cluster:
    cluster.put("key", "parent", timeout=20)
    copied = gevent.spawn(gevent.sleep, 1000)
    gevent.sleep(0)
    child = os.fork()
    if not child:
        copied.kill()
        with LocalCluster(1) as own:
            own.put("key", "child", timeout=20)
            shown = subprocess.run(["echo", "done"], capture_output=True).stdout
            os._exit(0 if (shown, own.get("key", 20)) == (b"done\\n", b"child") else 1)
    copied.kill()
    print(os.waitpid(child, 0)[1], cluster.get("key", 20))
"""


@pytest.mark.posix
def test_forked_child_of_a_monkey_patched_program_can_start_processes():
    ended = run([sys.executable, "-c", "\n".join([PATCH, "from quorate import LocalCluster", FORKED])], 20, None)
    assert (ended.stdout, ended.stderr, ended.returncode) == ("0 b'parent'\n", "", 0)


IMPORTED_IN_A_THREAD = """
import threading

def begin():
    from quorate import LocalCluster
    LocalCluster(1).close()

thread = threading.Thread(target=begin)
thread.start()
thread.join()
import gevent
print(gevent.get_hub().loop.default)
"""


def test_ctrl_c_reaches_the_main_thread_after_an_import_in_any_thread():
    """Only the default loop hears of signals."""
    ended = run([sys.executable, "-c", IMPORTED_IN_A_THREAD], 20, None)
    assert (ended.stdout, ended.stderr, ended.returncode) == ("True\n", "", 0)
