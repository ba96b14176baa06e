"""The library inside someone else's program: signals, exit handlers, garbage collection, workers and logging."""

import os
import pickle
import sys
from pathlib import Path

import gevent
import pytest

from quorate import AnotherCluster, Client, ClientClosed, InvalidConfig, KeyFileError, KeyPair, Lock
from tests.support.children import PIPE, Child
from tests.support.keyring import Keyring
from tests.support.served import cluster, endpoints_of, other_cluster

pytestmark = pytest.mark.contract("C11")

CHECKOUT = Path(__file__).resolve().parents[2]
T = 60


@pytest.fixture
def run(tmp_path, endpoints):
    """Run a program that finds the cluster in its environment. It must succeed silently; return its output's words."""

    def run(source, *arguments):
        script = tmp_path / "program.py"
        script.write_text(source, encoding="utf-8")
        environment = {**os.environ, "PYTHONPATH": str(CHECKOUT), "QUORATE_ENDPOINTS": endpoints[0]}
        child = Child([sys.executable, script, *arguments], env=environment, stdout=PIPE, stderr=PIPE)
        output, errors = gevent.spawn(child.stdout.read), gevent.spawn(child.stderr.read)
        try:
            code = child.wait(4 * T)
        finally:
            child.kill()
        said = errors.get(timeout=T).decode()
        assert (code, said) == (0, ""), said
        return output.get(timeout=T).decode().split()

    return run


@pytest.fixture
def secured(tmp_path, closing):
    """A cluster with keys: its endpoint, a client's key file and the member's public key."""
    folder = tmp_path / "secured"
    folder.mkdir()
    ring = Keyring(folder, ["n1"])
    ring.add("app", "app", "client").save(folder / "app.key")
    ring.write()
    (endpoint,) = endpoints_of(cluster(closing, folder, ids=("n1",), ring=ring))
    return endpoint, folder / "app.key", ring.keys["n1"].public


# Signals

HANDLER_DURING_WATCH = """
import signal, threading
from quorate import Client, Lock

client = Client()
lock = Lock(client, "lock", ttl=600)
lock.acquire(60)
client.put("worker", "here", timeout=60)
watch = client.watch("jobs", timeout=60)

def goodbye(*_):
    print(client.delete("worker", 60))
    lock.release(60)
    with Lock(client, "other lock"):
        pass
    with Client() as other:
        print(len(other.prefix("lock", timeout=60).items))
    watch.close()

signal.signal(signal.SIGALRM, goodbye)
signal.setitimer(signal.ITIMER_REAL, 0.2)
print(list(watch), client.get("worker", 60))
client.close()
"""

# Calls `handler` where the interpreter could run a signal handler: at one function entry or return after another.
EVERY_POINT = """
import gc, inspect, itertools, signal, sys, warnings
from quorate import Client, LocalCluster, SessionLimits

# Python warns if an exception comes between the creation of a coroutine and its first step.
warnings.filterwarnings("ignore", "coroutine .* was never awaited")

def with_handler_at(point, handler, action):
    '''Return whether the action got as far as that point.'''
    def profile(frame, event, _):
        nonlocal point
        if event in ("call", "c_return") and not frame.f_code.co_flags & inspect.CO_GENERATOR:
            point -= 1
            if point == -1:
                handler(frame)

    gc.disable()  # Python ignores an exception in a finalizer
    try:
        sys.setprofile(profile)
        action()
    except (KeyboardInterrupt, SystemExit):
        assert point < 0
    finally:
        sys.setprofile(None)
        gc.enable()
    return point < 0

def ctrl_c(frame):
    signal.getsignal(signal.SIGINT)(signal.SIGINT, frame)

def leave(frame):
    sys.exit()
"""

CALL_AT_EVERY_POINT = """
with Client() as client:
    client.put("inner", "-1", timeout=60)
    for point in itertools.count():
        def handler(frame):
            assert client.cas("inner", str(point - 1), str(point), 60)

        if not with_handler_at(point, handler, lambda: client.put("outer", str(point), timeout=60)):
            break
        assert client.get("outer", 60) == client.get("inner", 60) == str(point).encode()
print(point > 20)
"""

INTERRUPT_CLIENT = """
client, slowed_down = Client(), False
for point in itertools.count():
    client.put("key", "before", timeout=60)
    if not with_handler_at(point, globals()[sys.argv[1]], lambda: client.put("key", "interrupted", timeout=60)):
        break
    client.put("key", "after", timeout=20)
    if client._dispatcher.here().is_thread_safe:  # a new client has connections of its own again
        client.close()
        client, slowed_down = Client(), True
print(point > 20, slowed_down)
"""

INTERRUPT_BACKGROUND_CLUSTER = """
with LocalCluster(1, limits=SessionLimits(window=1), background=True) as cluster:
    for handler in (ctrl_c, leave):
        for point in itertools.count():
            cluster.put("key", "before", timeout=20)
            if not with_handler_at(point, handler, lambda: cluster.put("key", "interrupted", timeout=20)):
                break
        print(point > 20)
"""

HANDLER_WITH_FOREGROUND_CLUSTER = """
import signal
import gevent
from quorate import LocalCluster, UsageError

with LocalCluster(1) as cluster:
    def goodbye(*_):
        try:
            cluster.delete("key")
        except UsageError as error:
            print("background=True" in str(error))

    signal.signal(signal.SIGTERM, goodbye)
    gevent.get_hub().loop.run_callback(signal.raise_signal, signal.SIGTERM)
    cluster.sleep(0.01)
"""


def test_signal_handler_can_use_clients_while_the_program_waits_for_a_watch(run):
    assert run(HANDLER_DURING_WATCH) == ["True", "0", "[]", "None"]


def test_signal_handler_can_make_a_call_at_any_point_of_another_call(run):
    assert run(EVERY_POINT + CALL_AT_EVERY_POINT) == ["True"]


@pytest.mark.parametrize(("handler", "slowed_down"), [("ctrl_c", "False"), ("leave", "True")])
def test_client_stays_usable_after_an_interrupt_at_any_point_of_a_call(run, handler, slowed_down):
    assert run(EVERY_POINT + INTERRUPT_CLIENT, handler) == ["True", slowed_down]


def test_background_cluster_stays_usable_after_an_interrupt_at_any_point_of_a_call(run):
    assert run(EVERY_POINT + INTERRUPT_BACKGROUND_CLUSTER) == ["True", "True"]


def test_foreground_cluster_tells_a_signal_handler_to_use_the_background_thread(run):
    assert run(HANDLER_WITH_FOREGROUND_CLUSTER) == ["True"]


def test_cancelled_call_does_not_move_the_thread_to_the_shared_connections(client):
    with client.watch("key") as watch, pytest.raises(LookupError), gevent.Timeout(0.01, LookupError):
        watch.next(T)
    assert not client._dispatcher.here().is_thread_safe


# Exit and garbage collection

EARLY_EXIT_HANDLER = """
import atexit

@atexit.register  # before the import, so that it runs after the library's own exit handlers
def goodbye():
    for each in clients:
        each.put("key", "goodbye", timeout=20)
        print(each.get("key", 20).decode())
    with Client() as late:
        print(late.delete("key", 20))

import threading
from quorate import Client, LocalCluster

class Owner:
    def __del__(self):  # runs during interpreter shutdown
        self.client.close()

clients = [Client(), LocalCluster(1, background=True)]
thread = threading.Thread(target=lambda: clients.append(Client()))
thread.start()
thread.join()
owner = Owner()
owner.client = clients[-1]
for each in clients:
    each.put("key", "hello", timeout=60)
"""

FORGOTTEN_ASYNC_CLIENT = """
import asyncio, gc, os
from quorate import AsyncClient

async def task():
    await AsyncClient().put("key", "value", timeout=60)

descriptors = []
for _ in range(3):
    asyncio.run(task())
    gc.collect()
    descriptors.append(len(os.listdir("/dev/fd")))
print(len(set(descriptors)))
"""


def test_exit_handler_registered_before_the_import_can_make_calls(run):
    assert run(EARLY_EXIT_HANDLER) == ["goodbye"] * 3 + ["True"]


def test_async_client_left_open_is_collected_with_its_sockets(run):
    assert run(FORGOTTEN_ASYNC_CLIENT) == ["1"]


# Pickling

POOL = """
import multiprocessing, os
from quorate import Client

def work(client, number):
    client.put(f"jobs/{number}", "done", timeout=60)
    return len(os.listdir("/dev/fd"))

if __name__ == "__main__":
    with Client() as client, multiprocessing.get_context("forkserver").Pool(1) as pool:
        descriptors = pool.starmap(work, [(client, number) for number in range(20)], chunksize=1)
        print(len(client.prefix("jobs/", timeout=60).items), max(descriptors) < 3 * descriptors[0])
"""


def test_pool_workers_can_receive_a_client_with_every_task_without_leaking_sockets(run):
    assert run(POOL) == ["20", "True"]


def test_pickle_holds_the_path_of_the_key_file_but_not_the_secret(secured):
    endpoint, key_file, server_key = secured
    with Client(endpoint, keys=KeyPair.load(key_file), server_keys=server_key) as client:
        client.cluster  # noqa: B018 (it is cached in the instance)
        pickled = pickle.dumps(client)
    assert key_file.read_bytes().strip() not in pickled
    with pickle.loads(pickled) as copy:
        copy.put("key", "value", timeout=T)
    with pytest.raises(ClientClosed):
        pickle.dumps(copy)


def test_client_whose_key_is_only_in_memory_cannot_be_pickled(endpoints):
    keys = KeyPair.generate()
    with Client(endpoints, keys=keys, server_keys=keys.public) as client, pytest.raises(TypeError, match="KeyPair"):
        pickle.dumps(client)


def test_pickling_a_lock_or_a_transaction_says_to_pass_the_client(client):
    for bound in (Lock(client, "lock"), client.txn()):
        with pytest.raises(TypeError, match="pass the Client"):
            pickle.dumps(bound)


def test_copy_of_a_client_stays_with_the_cluster_of_the_original(tmp_path, closing):
    (node,) = cluster(closing, tmp_path, ids=("n1",))
    endpoint = node.port.address
    with Client(endpoint) as client:
        client.put("key", "value", timeout=T)
        pickled = pickle.dumps(client)
    node.close()
    other_cluster(endpoint, "n1", tmp_path, closing)

    with pickle.loads(pickled) as copy, pytest.raises(AnotherCluster):
        copy.put("key", "value", timeout=T)


# Arguments and variables


def test_client_without_endpoints_reads_the_variables_of_the_command_line(secured, endpoints, monkeypatch):
    endpoint, key_file, server_key = secured
    monkeypatch.setenv("QUORATE_ENDPOINTS", f"{endpoint},{endpoint}")
    monkeypatch.setenv("QUORATE_CLIENT_KEY_FILE", str(key_file))
    monkeypatch.setenv("QUORATE_SERVER_KEY", f"{server_key} {server_key}")
    with Client() as client:
        client.put("key", "value", timeout=T)

    with Client(endpoints) as without_keys:  # explicit endpoints switch all three variables off
        assert without_keys.get("key", T) is None

    monkeypatch.setenv("QUORATE_CLIENT_KEY_FILE", str(key_file.with_name("missing.key")))
    with pytest.raises(KeyFileError, match=r"missing\.key"):
        Client()
    with Client(keys=str(key_file)) as client:
        assert client.get("key", T) == b"value"


@pytest.mark.parametrize(
    ("variable", "value", "error", "message"),
    [
        ("QUORATE_ENDPOINTS", "no-port", ValueError, "'no-port' is not an address"),
        ("QUORATE_CLIENT_KEY_FILE", "missing.key", KeyFileError, r".*missing\.key"),
        ("QUORATE_SERVER_KEY", "x" * 40, InvalidConfig, ".* together with `keys` or QUORATE_CLIENT_KEY_FILE"),
    ],
)
def test_error_names_the_environment_variable_that_caused_it(monkeypatch, variable, value, error, message):
    monkeypatch.setenv(variable, value)
    with pytest.raises(error, match=f"^{variable}: {message}"):
        Client()


def test_invalid_argument_is_not_blamed_on_an_environment_variable():
    with pytest.raises(InvalidConfig, match=r"^keys is"):
        Client(keys=7)


@pytest.mark.parametrize(
    "arguments",
    [{"keys": 7}, {"server_keys": None}, {"machine": object()}, {"tracing": True}, {"endpoints": [("db1", 7201)]}],
    ids=lambda arguments: next(iter(arguments)),
)
def test_argument_of_the_wrong_type_is_rejected_by_name(endpoints, arguments):
    with pytest.raises(InvalidConfig) as raised:
        Client(**{"endpoints": endpoints, **arguments})
    assert [raised.value.field] == list(arguments)


def test_secret_key_passed_as_keys_is_rejected_without_being_quoted(endpoints, tmp_path):
    KeyPair.generate().save(tmp_path / "app.key")
    secret = (tmp_path / "app.key").read_text(encoding="ascii")
    for keys in (secret, secret.strip(), secret.encode()):
        with pytest.raises(InvalidConfig, match=r"^keys is <class '(str|bytes)'>; it must be a KeyPair"):
            Client(endpoints, keys=keys)


# Logging

LOGGING = """
import logging, sys
from quorate import LocalCluster

class Forgetful:
    def apply(self, command): pass
    def snapshot(self): return b""
    def restore(self, data): raise TypeError

logger = logging.getLogger("quorate")
logger.addHandler(logging.StreamHandler(sys.stdout))
logger.handlers[0].setFormatter(logging.Formatter("{name}:{levelname}:{module}", style="{"))
LocalCluster(1, machine=Forgetful).close()
logger.setLevel(logging.CRITICAL)
LocalCluster(1, machine=Forgetful).close()
print("loguru" in sys.modules)
"""


def test_library_logs_only_through_the_standard_logger(run):
    assert run(LOGGING) == ["quorate:WARNING:machine_trial", "False"]
