"""Dev mode, and the fixture that gives a module's member a fresh state."""

import asyncio
import queue
import shutil
import sys
import threading
from pathlib import Path
from types import ModuleType

import pytest

from quorate import AsyncMember, InvalidConfig, Machine, Member, QuorateError
from quorate.member.fresh import fresh_state
from quorate.member.settings import settings_from
from tests.member.ledger import Ledger
from tests.member.members import Flags, T, create, running
from tests.member.programs import run_program

pytestmark = pytest.mark.contract("H2")


def files_in(folder):
    return {file: (file.stat().st_size, file.stat().st_mtime_ns) for file in folder.rglob("*")}


def test_variable_alone_gives_a_small_durable_member(tmp_path, monkeypatch, logged):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_DEV", "1")
    with Member() as member:
        member.put("largest", bytes(1 << 20), timeout=T)
        assert len(member.status(T, cluster=True)) == 1

    assert [line.split()[0] for line in logged if "not for production" in line] == ["WARNING"]
    assert sum(size for size, _ in files_in(tmp_path).values()) < 10_000_000
    with Member() as member:
        assert member.get("largest", timeout=T) == bytes(1 << 20)


def test_start_needs_neither_a_port_nor_an_election_timeout(tmp_path):
    program = """
import contextlib, logging, os, socket
from quorate import Member

logging.getLogger("quorate").setLevel("ERROR")
with Member(dev=True, election_timeout_ms=3_600_000):
    for descriptor in os.listdir("/dev/fd"):
        with contextlib.suppress(OSError):
            print(socket.socket(fileno=os.dup(int(descriptor))).family.name)
"""
    assert "AF_INET" not in run_program(tmp_path, program)


def test_default_directory_depends_only_on_the_machine(tmp_path, monkeypatch):
    settings = settings_from(Flags, {"dev": True})
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_DEV", "1")

    assert settings.data_dir == Path(__file__).resolve().parent / ".quorate-dev" / "members.Flags"
    assert settings_from(Flags, {}).data_dir == settings.data_dir != settings_from(Ledger, {}).data_dir


@pytest.mark.parametrize(
    ("variable", "keywords", "field"),
    [
        ("", {}, "name"),
        ("0", {}, "name"),
        ("1", {"dev": False}, "name"),
        ("maybe", {}, "dev"),
        ("1", {"name": "n1", "peers": "n1=127.0.0.1:1"}, "peers"),
        ("", {"dev": True, "advertise": "127.0.0.1:1"}, "advertise"),
    ],
)
def test_dev_mode_is_never_selected_by_accident(monkeypatch, variable, keywords, field):
    monkeypatch.setenv("QUORATE_DEV", variable)
    with pytest.raises(InvalidConfig) as caught:
        Member(**keywords)
    assert caught.value.field == field


COUNTER = """
from quorate import Machine, command

class {}(Machine):
    {}
    count: int

    @command
    def add(self) -> int:
        self.count += 1
        return self.count
"""


@pytest.fixture
def add(tmp_path, monkeypatch):
    """Returns a function that runs one edit of a source file in dev mode, and returns the new count."""

    def run(name, declaration="", **settings):
        module = ModuleType("counter")
        module.__file__ = str(tmp_path / "counter.py")
        monkeypatch.setitem(sys.modules, "counter", module)
        exec(COUNTER.format(name, declaration), vars(module))
        with Member(getattr(module, name), dev=True, **settings) as member:
            return member.calls.add(timeout=T)

    return run


def test_declared_rename_keeps_the_state(add):
    assert (add("Old"), add("Old")) == (1, 2)
    assert add("New") == 1, "without the declaration, it is another machine"
    assert add("New", "name = 'Old'") == 3
    assert add("Newest", "name = 'Old'") == 4


def test_directory_that_a_renamed_class_has_used_stays_its_own(add, tmp_path):
    assert (add("Old"), add("Old")) == (1, 2)
    add("Recent", "name = 'Old'", data_dir=tmp_path / ".quorate-dev" / "counter.Recent")  # as release 0.3 chose it

    assert add("Recent", "name = 'Old'") == 2


def test_real_directory_is_refused(tmp_path):
    with running(create(tmp_path, 1)), pytest.raises(InvalidConfig, match="belongs to the real member n1"):
        Member(dev=True, data_dir=tmp_path / "n1")


def test_undone_version_names_a_remedy_that_works(tmp_path):
    class Raised(Flags):
        name = "Flags"
        version = 2

    with Member(Raised, dev=True, data_dir=tmp_path / "state") as member:
        member.calls.set("dark", True, timeout=T)
    with pytest.raises(QuorateError, match=f"also stop the program and delete {tmp_path}/state"):
        Member(Flags, dev=True, data_dir=tmp_path / "state").start()

    shutil.rmtree(tmp_path / "state")
    with Member(Flags, dev=True, data_dir=tmp_path / "state") as member:
        member.calls.set("dark", True, timeout=T)


def test_refused_edit_names_a_remedy_that_works(tmp_path, monkeypatch):
    class Edited(Machine):
        name = "Flags"
        flags: int

    with Member(Flags, dev=True, data_dir=tmp_path) as member:
        member.calls.set("dark", True, timeout=T)
    with pytest.raises(QuorateError, match=f"QUORATE_ACCEPT_CHANGES=schema .* delete {tmp_path}"):
        Member(Edited, dev=True, data_dir=tmp_path).start()

    monkeypatch.setenv("QUORATE_ACCEPT_CHANGES", "schema")
    with Member(Edited, dev=True, data_dir=tmp_path) as member:
        member.put("key", "value", timeout=T)


def test_another_process_attaches_and_learns_the_remedy_for_its_edit(tmp_path):
    program = """
import logging
from quorate import Machine, Member, QuorateError
from tests.member.members import Flags

logging.disable()
with Member(Flags, dev=True, data_dir="data") as member:
    print(member.calls.all(timeout=30))

class Flags(Machine):
    flags: int

try:
    Member(Flags, dev=True, data_dir="data").start()
except QuorateError as error:
    print(str(error).count("In dev mode"))
"""
    with Member(Flags, dev=True, data_dir=tmp_path / "data") as member:
        member.calls.set("dark", True, timeout=T)
        assert run_program(tmp_path, program) == "{'dark': True}\n1\n"


def test_started_member_gets_fresh_states_with_its_callbacks_and_jobs(tmp_path, monkeypatch):
    (member,) = create(tmp_path, 1, Flags)
    monkeypatch.setenv("QUORATE_NAME", "production")
    with running([member]):
        member.calls.set("real", True, timeout=T)
        with fresh_state(member):
            real = files_in(tmp_path)
        answers, tenures = queue.Queue(), queue.Queue()
        member.on_change(Flags.all)(answers.put)
        member.while_leader(lambda lead: tenures.put(lead))

        for name in ("first", "second"):
            with fresh_state(member):
                assert answers.get(timeout=T) == {}
                member.calls.set(name, True, timeout=T)
                assert answers.get(timeout=T) == member.local.all() == {name: True}
                tenures.get(timeout=T)

    assert files_in(tmp_path) == real
    with running([member]):
        assert member.local.all() == {"real": True}


@pytest.mark.parametrize("starter", ["lifespan", "forgetful test", "idle loop", "thread"])
def test_async_member_gets_fresh_states(tmp_path, starter):
    (member,) = create(tmp_path, 1, Flags, AsyncMember)
    member.on_change(Flags.all)(lambda flags: None)
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)

    async def test():
        if starter in ("lifespan", "forgetful test"):
            await member.start()
        assert await member.calls.all(timeout=T) == {}
        await member.calls.set("dark", True, timeout=T)
        if starter == "lifespan":
            await member.close()

    runners = {
        "idle loop": loop.run_until_complete,
        "thread": lambda coroutine: asyncio.run_coroutine_threadsafe(coroutine, loop).result(),
    }
    if starter in runners:
        loop.run_until_complete(member.start())
    if starter == "thread":
        thread.start()
        runners[starter](asyncio.sleep(0))
    for _ in range(2):
        with fresh_state(member):
            runners.get(starter, asyncio.run)(test())

    assert (tmp_path / "n1").exists() == (starter in runners)
    if starter == "thread":
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
    loop.close()
