"""The host cannot stall a member: not with its log handlers, with eventlet, or with many waiting tasks."""

import asyncio

import pytest

from quorate import AsyncLock, AsyncMember
from tests.member.members import Flags, T, async_running, create, leader_of, runtime_of
from tests.member.programs import run_program

pytestmark = pytest.mark.contract("H2")

WAITERS = 500
PATCH = "from gevent import monkey; monkey.patch_all()\n"
HANDLER = """
import logging, os, sys, time
from quorate.actors import log_queue
from quorate.actors.log import logger
from quorate.actors.runtime import background

class Stuck(logging.Handler):
    def emit(self, record):
        entered.append(record)
        while is_stuck:
            time.sleep(0.01)
        print(record.getMessage(), flush=True)

def log(*messages):
    background.call(lambda: [logger.error(message) for message in messages])
    while not entered:
        time.sleep(0.01)

is_stuck, entered, log_queue.FLUSH_S = True, [], 60
logging.getLogger("quorate").addHandler(Stuck())
"""


@pytest.mark.parametrize("before", ["", PATCH], ids=["threads", "gevent"])
def test_stuck_handler_costs_only_records_which_are_counted(tmp_path, before):
    program = """
log_queue.MAX_RECORDS = 2
log(*"abcde")
is_stuck = False
logger.error("host")  # waits for the handler's lock
"""
    lines = run_program(tmp_path, before + HANDLER + program).splitlines()

    lines.remove("host")
    assert lines == ["a", "dropped 3 log records, because a log handler is too slow", "b"]


def test_forked_child_logs_its_own_records_only(tmp_path):
    program = """
import warnings
warnings.simplefilter("ignore", DeprecationWarning)  # about forking with threads
log("first", "second")
if not os.fork():
    is_stuck = False
    log("child")
    sys.exit()
os.wait()
is_stuck = False
"""
    assert run_program(tmp_path, HANDLER + program).split() == ["child", "first", "second"]


def test_log_continues_after_a_filter_raises(tmp_path):
    program = """
is_stuck, sys.stderr = False, sys.stdout
logging.getLogger("quorate").addFilter(lambda record: int(record.msg))
log("one", "2")
"""
    assert run_program(tmp_path, HANDLER + program).endswith("'one'\n2\n")


@pytest.mark.parametrize("close", ["with Member(dev=True): pass", "asyncio.run(main())"], ids=["threads", "asyncio"])
def test_close_waits_for_queued_records(tmp_path, close):
    program = f"""
import asyncio
from quorate import AsyncMember, Member

async def main():
    async with AsyncMember(dev=True):
        pass

is_stuck = False
logging.getLogger("quorate").addFilter(lambda record: "dev mode" in record.msg and not time.sleep(1))
{close}
print(len(entered))
"""
    assert run_program(tmp_path, HANDLER + program).endswith("\n1\n")


def test_eventlet_is_refused(tmp_path):
    program = """
import warnings
with warnings.catch_warnings(record=True):  # eventlet is deprecated
    import eventlet
import contextlib, io
with contextlib.redirect_stderr(io.StringIO()):  # it complains about a lock of Python's own
    eventlet.monkey_patch()
from quorate import Client, Member, UsageError

member = Member(name="n1", peers="n1=127.0.0.1:1", listen="127.0.0.1:0", data_dir="data")
for use in (member.start, lambda: Client("127.0.0.1:1").get("key")):
    try:
        use()
    except UsageError as error:
        print("eventlet" in str(error))
"""
    assert run_program(tmp_path, program).split() == ["True"] * 2


def at_member(folder, role, scenario):
    async def main():
        async with async_running(create(folder, 2, Flags, AsyncMember, election_timeout_ms=2000)) as members:
            leader = leader_of(members)
            async with asyncio.timeout(4 * T):
                await scenario(next(each for each in members if (each is leader) == (role == "leader")))

    asyncio.run(main())


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.extended
def test_many_tasks_wait_on_one_member(tmp_path, role):
    async def scenario(member):
        async def watch():
            return (await anext(await member.watch("key", timeout=T))).value

        async def lock():
            async with AsyncLock(member, "lock", ttl=600):
                return True

        queries = asyncio.gather(*[member.calls.get.wait("dark", timeout=4 * T) for _ in range(WAITERS)])
        watches = asyncio.gather(*[watch() for _ in range(WAITERS)])
        while runtime_of(member).clients.watches < 2 * WAITERS and not (queries.done() or watches.done()):
            await asyncio.sleep(0.01)
        await member.calls.set("dark", True, timeout=T)
        await member.put("key", "value", timeout=T)
        assert (await queries, await watches) == ([True] * WAITERS, [b"value"] * WAITERS)
        assert all(await asyncio.gather(*[lock() for _ in range(WAITERS)]))

    at_member(tmp_path, role, scenario)
