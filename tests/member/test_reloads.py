"""Real processes with other code than the owner's: commands, guests, reloaders and preloading masters."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

import httpx
import pytest

from quorate.member.sharing import roster
from quorate.member.sharing.protocol import Edition, Presence, Role
from tests.member.members import free_peers
from tests.member.reloaded import DJANGO, FLASK, UVICORN
from tests.member.workers import ADD, TALLY
from tests.support.daemons import CHECKOUT, CLEAN_ENV
from tests.support.waiting import until

pytestmark = pytest.mark.contract("H11")

NEXT = f"""{TALLY.replace("+= 1", "+= 100")}
    note: str = ""

    @command
    def write(self, note: str) -> str:
        self.note = note
        return note

    @query
    def double(self) -> int:
        return 2 * self.count
"""
FORKING = f"""{TALLY}
import multiprocessing, select

def fork(module="server"):
    pid = eval("os.fork()", dict(os=os, __name__=module))
    if pid == 0:
        poll = select.poll()
        poll.register(0, select.POLLHUP)
        poll.poll()
        os._exit(0)
    return pid
"""
NEEDS_CODE = "member.calls.write('x', timeout=1.5)"
WAITS_FOR_CODE = "member.calls.write('x', timeout=60)"
QUICK = {"election_timeout_ms": 500, "heartbeat_interval_ms": 100}


def names(text, pid):
    return f"(pid {pid})" in text


def in_thread(process, expression):
    process(f"threading.Thread(target=lambda: changes.append({expression})).start()")


def test_other_code_attaches_and_takes_over_when_the_old_is_gone(worker, tmp_path):
    old, shell = worker(**QUICK), worker(**QUICK)
    new = worker(NEXT, **QUICK)
    assert new(f"{ADD}, member.local.total(), member.ready") == (1, 1, True)

    shell.freeze()
    old.close()
    new.until("not member.ready")
    assert names(new("member.put('k', 'v', timeout=1.5)"), shell.process.pid)
    shell.thaw()
    assert new(ADD) == 2

    error = new(NEEDS_CODE)
    assert error.startswith("NeedsVersion")
    assert names(error, shell.process.pid)
    until(lambda: names(new.log.read_text(), shell.process.pid))

    for call in (WAITS_FOR_CODE, "member.calls.double(timeout=60)", "member.local.double()"):
        in_thread(new, call)
    shell.exit()
    new.until("len(changes) == 3")
    assert new(f"sorted(changes, key=str), {ADD}") == ([4, 4, "x"], 102)

    new("member.close()")
    assert not list(tmp_path.glob("*/processes"))


def test_call_waits_for_its_version_and_then_the_older_checkout_changes_nothing(worker):
    versioned = NEXT.replace("@command\n    def write", "version = 2\n\n    @command(since=2)\n    def write")
    old, new = worker(**QUICK), worker(versioned, **QUICK)
    in_thread(new, WAITS_FOR_CODE)
    old.exit()
    new.until("changes == ['x']")

    older = worker(**QUICK)
    assert older(ADD) == 100
    older.exit()

    assert (new(ADD), new.is_owner) == (200, True)


def test_first_machine_waits_for_the_processes_without_one(worker):
    old = worker("Tally = None", **QUICK)
    new = worker(**QUICK)
    assert new("member.put('k', 'v', timeout=60), member.local_store.get('k')") == (None, b"v")
    assert names(new("member.calls.add(timeout=0.5)"), old.process.pid)

    in_thread(new, ADD)
    old.exit()

    new.until("changes == [1]")
    assert new("member.put('l', 'w', timeout=60), member.get('k', 60), member.local_store.get('l')") == (
        None,
        b"v",
        b"w",
    )


def test_paused_owner_is_named(worker):
    owner, attached = worker(**QUICK), worker(**QUICK)
    assert attached(ADD) == 1
    late = worker(NEXT, starts=False, start_timeout=0.5, **QUICK)

    owner.freeze()

    for call in ("member.calls.add(timeout=1)", "member.put('k', 'v', timeout=3.5)", "member.get('k', 0.3)"):
        assert names(attached(call), owner.process.pid)
    assert names(late("member.start()"), owner.process.pid)
    until(lambda: names(attached.log.read_text(), owner.process.pid))


@pytest.mark.extended
def test_master_holds_nothing_up_but_a_worker_that_has_not_attached_does(worker):
    master = worker(FORKING, **QUICK)
    idle = master(f"fork({roster.MASTER_MODULE!r})")
    new = worker(NEXT, **QUICK)
    assert names(new(NEEDS_CODE), idle)

    os.kill(idle, signal.SIGKILL)

    assert new(WAITS_FOR_CODE) == "x"
    assert master("member.local.total(), member.local_store.get('k')") == (0, None)
    new.exit()  # the old class cannot run what is left
    master.until("'note' in str(member.failure)")
    worker(NEXT, **QUICK)
    master.until("member.ready")


@pytest.mark.parametrize(
    "forks", ["os.kill(fork(), 9)", "multiprocessing.get_context('fork').Process().start()"], ids=["os", "pool"]
)
@pytest.mark.extended
def test_server_that_has_forked_a_helper_is_no_master(worker, forks):
    server = worker(FORKING, **QUICK)
    server(forks)

    assert names(worker(NEXT, **QUICK)(NEEDS_CODE), server.process.pid)


def test_helper_that_outlives_its_server_holds_nothing_up(worker):
    server = worker(FORKING, **QUICK)
    server("fork(), member.close()")

    assert worker(NEXT, **QUICK)(WAITS_FOR_CODE) == "x"


def test_entry_of_the_roster_keeps_its_format():
    name = (CHECKOUT / "tests/golden/roster_1.txt").read_text().strip()
    presence = Presence(4711, Role.MASTER, Edition(123456, b"0.3\xff", b"\x01\x02"))

    assert roster.encode(presence) == name
    assert roster.decode(f"{name}.later") == presence
    assert roster.decode(f"{name}.left") == presence._replace(has_left=True)


SHOP = """
from quorate import Machine, Member, command, query

class Shop(Machine):
    @command
    def release(self) -> int:
        return {0}

    @query
    def only_{0}(self) -> int:
        return {0}

member = Member(Shop)
member.start()

def answer():
    return f"{{member.local.only_{0}()}} {{member.calls.release(timeout=60)}}"
"""
GUNICORN = "-m gunicorn web:app -w 2 --no-control-socket -b 127.0.0.1:{}"


class Server:
    """A web server that starts the member when it imports the program."""

    def __init__(self, folder, program, arguments):
        peer, self._address = free_peers(2).values()
        self._folder = folder
        self.edit(1)
        (folder / "web.py").write_text(program)
        settings = {"name": "n1", "peers": f"n1={peer}", "data_dir": folder / "data", **QUICK}
        self.environment = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}
        self.environment |= {f"QUORATE_{name.upper()}": str(value) for name, value in settings.items()}
        line = [sys.executable, *arguments.format(self._address.split(":")[1]).split()]
        self.process = subprocess.Popen(line, cwd=folder, env=self.environment, start_new_session=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def edit(self, release):
        (self._folder / "shop.py").write_text(SHOP.format(release))

    def answer(self):
        with suppress(httpx.TransportError):
            return httpx.get(f"http://{self._address}/", timeout=60, trust_env=False).raise_for_status().text

    def serves(self, release):
        return self.answer() == f"{release} {release}"


@pytest.mark.parametrize(
    "program",
    [pytest.param(FLASK, marks=pytest.mark.extended), DJANGO, UVICORN],
    ids=["flask", "django", "uvicorn"],
)
def test_reloader_deploys_an_edit_although_its_parent_has_the_member(tmp_path, program):
    def has_reloaded():
        answer = server.answer()
        if answer == "1 1":
            (tmp_path / "shop.py").touch()  # a reloader misses an edit that precedes its first scan
        return answer == "22 22"

    with Server(tmp_path, program, "web.py {}") as server:
        until(lambda: server.serves(1))
        server.edit(22)
        until(has_reloaded)


def test_reload_of_gunicorn_fails_no_request_that_needs_the_new_code(tmp_path):
    with Server(tmp_path, FLASK, GUNICORN) as server:
        until(lambda: server.serves(1))
        server.edit(22)
        server.process.send_signal(signal.SIGHUP)
        until(lambda: server.serves(22))


def test_preloading_gunicorn_keeps_its_code_until_it_has_no_workers(tmp_path):
    def run(expression):
        line = [sys.executable, "-c", f"import shop; print(shop.member.calls.{expression})"]
        return subprocess.check_output(line, cwd=tmp_path, env=server.environment, text=True, timeout=90).strip()

    seeding = f"{FLASK}\nshop.answer()"
    with Server(tmp_path, seeding, f"{GUNICORN} --preload") as server:
        until(lambda: server.serves(1))
        server.edit(22)
        assert run("release(timeout=60)") == "1"

        (tmp_path / "gunicorn.conf.py").write_text("def on_reload(master):\n    master.num_workers = 0\n")
        server.process.send_signal(signal.SIGHUP)

        assert run("only_22(timeout=60), shop.answer()") == "22 22 22"
