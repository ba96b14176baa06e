"""A developer's loop on Windows: run a server, edit a command, kill the server, and start over."""

import shutil
import subprocess
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException

import pytest

from quorate import Member
from tests.member.reloaded import DJANGO, FLASK
from tests.member.workers import ADD, TALLY
from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("W2")

SHOP = """
import os, threading, time
from quorate import Machine, Member, command

class Shop(Machine):
    sold: int

    @command
    def sell(self) -> str:
        self.sold += 1
        return f"{} {{self.sold}}"

def exit_with_the_test():  # Windows has no process groups to kill
    while not os.path.exists("over"):
        time.sleep(0.2)
    os._exit(0)

open(f"{{os.urandom(8).hex()}}.started", "w").close()
threading.Thread(target=exit_with_the_test, daemon=True).start()
member = Member(Shop, dev=True)
member.start()

def answer():
    return member.calls.sell(timeout=60)
"""


@pytest.mark.windows  # `test_reloads.py` covers the other systems
@pytest.mark.parametrize("program", [FLASK, DJANGO], ids=["flask", "django"])
def test_reloader_deploys_an_edit_and_keeps_the_state(tmp_path, program):
    def sell():
        assert server.poll() is None
        connection = HTTPConnection("127.0.0.1", port, timeout=4 * T)
        with closing(connection), suppress(ConnectionError, HTTPException):
            connection.request("GET", "/")
            response = connection.getresponse()
            assert response.status == 200
            return response.read().decode()
        return ""

    def has_reloaded():
        answer = sell()
        if answer.startswith("old") and len(list(tmp_path.glob("*.started"))) == 2:
            shop.touch()  # a reloader misses an edit that precedes its first scan
        return answer.startswith("edited") and answer

    shop = tmp_path / "shop.py"
    shop.write_text(SHOP.format("old"))
    (tmp_path / "web.py").write_text(program)
    (port,) = free_ports(1)
    environment = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}
    with subprocess.Popen([sys.executable, "web.py", str(port)], cwd=tmp_path, env=environment) as server:
        try:
            assert until(sell, timeout=4 * T, pause_s=0.5) == "old 1"
            shop.write_text(SHOP.format("edited"))
            assert until(has_reloaded, timeout=4 * T, pause_s=0.5) != "edited 1"
        finally:
            (tmp_path / "over").touch()


def test_edit_after_a_kill_replays_the_last_calls_with_the_new_code(worker, tmp_path):
    source = f"""{TALLY}
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from quorate.system import processes

IdleSnapshots.is_enabled = False
if os.name == "posix":
    processes.CAN_ASK_TO_EXIT = False
"""
    settings = {"dev": True, "name": None, "peers": None, "data_dir": str(tmp_path / "data")}
    killed = worker(source, **settings)
    assert killed(ADD) == 1
    killed.close()

    edited = worker(source.replace("+= 1", "+= 10"), **settings)

    assert edited(ADD) == 20
    until(lambda: "accept-changes allows it" in edited.log.read_text())


def test_state_can_be_moved_after_a_close_and_deleted_at_any_time(tmp_path):
    with Member(dev=True, data_dir=tmp_path / "old") as member:
        member.put("key", "value", timeout=T)
    directory = (tmp_path / "old").rename(tmp_path / "new")

    with Member(dev=True, data_dir=directory) as member:
        assert member.get("key", timeout=T) == b"value"
        shutil.rmtree(directory, ignore_errors=True)  # Windows may keep a folder until its files are closed

    with Member(dev=True, data_dir=directory) as member:
        assert member.get("key", timeout=T) is None
