"""`micro.main.run` on MicroPython: the maker's app, faults, Ctrl-C and the prompt. A mesh of one board is enough."""

import contextlib
import json
import queue
import subprocess
import textwrap
import threading

import pytest

from tests.support.boards import launch, smallest_interpreter
from tests.support.timeouts import ScaledDeadline

SETTINGS = {"id": "a", "link": "udp://127.0.0.1:0", "peers": {}, "config": {"election_timeout_ms": 300}}
PRELUDE = """
import asyncio, os, sys
import micro.files, micro.main
from micro.main import run
from tests.micro import hardware

def be_a_board():
    global machine
    machine = sys.modules["machine"] = hardware.Machine()

def ctrl_c():
    def interrupt(_):
        del asyncio.core._io_queue.wait_io_event
        raise KeyboardInterrupt
    asyncio.core._io_queue.wait_io_event = interrupt

def break_writes(error):
    def fail(*_):
        raise error
    micro.files.Files.sync = fail

async def pumping_app(board):
    @board.while_leader
    async def pump(lead):
        try:
            print("PUMP ON")
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            print("PUMP OFF")

async def until(condition):
    while not condition():
        await asyncio.sleep(0.02)
"""


class Program:
    """A board's `main.py`, running on the unix port."""

    def __init__(self, folder, source):
        self.process = launch(
            smallest_interpreter().argv,
            folder,
            ("-c", PRELUDE + textwrap.dedent(source)),
            text=False,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            bufsize=0,
        )
        self.folder = folder
        self.output = ""
        self._seen = 0
        self._chunks = queue.Queue()
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self):
        while chunk := self.process.stdout.read(4096):
            self._chunks.put(chunk.decode())
        self._chunks.put("(end)")

    def expect(self, text):
        """Wait for a text, and return what was printed between the previous one and it."""
        deadline = ScaledDeadline(20)
        while text not in self.output[self._seen :]:
            assert not deadline.expired and not self.output.endswith("(end)"), f"no {text!r} in:\n{self.output}"
            with contextlib.suppress(queue.Empty):
                self.output += self._chunks.get(timeout=0.1)
        before = self.output[self._seen :].partition(text)[0]
        self._seen += len(before) + len(text)
        return before

    def type(self, keys):
        self.process.stdin.write(keys.encode())

    def ask(self, line):
        self.type(line + "\n")
        return self.expect("\n")

    def exit_status(self):
        self.expect("(end)")
        return self.process.wait()

    def close(self):
        self.process.kill()
        self._reader.join()
        with self.process:
            pass


@pytest.fixture
def start(tmp_path):
    with contextlib.ExitStack() as stack:

        def start(source, text=None, **settings):
            (tmp_path / "board.json").write_text(text or json.dumps(SETTINGS | settings))
            return stack.enter_context(contextlib.closing(Program(tmp_path, source)))

        yield start


# The app


def test_app_runs_with_its_own_machine_and_the_member_outlives_it(start):
    program = start("""
        class Counter:
            count = 0
            def apply(self, entry):
                self.count += 1
                return self.count
            def snapshot(self): return [b"%d" % self.count]
            def restore(self, chunks): self.count = int(b"".join(chunks))
        async def app(board):
            print("COUNT", await board.propose(b"add"))
        run(app, machine=Counter())
    """)

    program.expect("COUNT 1\n")
    assert program.ask("await board.propose(b'add')") == "2"


@pytest.mark.parametrize("arguments", ["'other.json'", "file='other.json'", "None, 'other.json'"])
def test_settings_file_can_be_named(start, arguments):
    program = start(f"os.rename('board.json', 'other.json'); run({arguments})")

    assert program.ask("status()['id']") == "'a'"


def test_serve_runs_in_the_callers_event_loop(start):
    program = start(f"asyncio.run(micro.main.serve({SETTINGS}))")

    assert program.ask("await put('key', 'value')") == "None"


def test_failing_app_shows_its_traceback_and_restarts_without_duplicate_jobs(start):
    program = start("""
        starts = 0
        pumps = []
        async def app(board):
            global starts
            start = starts = starts + 1
            @board.while_leader
            async def pump(lead):
                pumps.append(start)
                try:
                    await asyncio.Event().wait()
                finally:
                    pumps.remove(start)
            await until(lambda: start in pumps)
            if start < 3:
                1 / 0
            print("PUMPS", pumps)
        run(app)
    """)

    program.expect("the app raised ZeroDivisionError")
    program.expect(", in app\n")
    program.expect("PUMPS [3]\n")
    assert program.ask("status()['problem']") == "None"


@pytest.mark.parametrize(
    ("source", "settings", "remedy"),
    [
        ("async def app(board): pass\nrun(app(None))", {}, "run(app), not run(app())"),
        ("def app(board): pass\nrun(app)", {}, "write async def app(board)"),
        ("async def app(): pass\nrun(app)", {}, "must take one argument"),
        ("run(micro.main.Map)", {}, "pass a state machine as machine="),
        ("run(machine=object())", {"pins": {"button": 0}}, "remove it from pins"),
        (
            "run(machine=object())",
            {"witness": True, "peers": {id: {"address": "udp://127.0.0.1:9", "key": id * 64} for id in "bc"}},
            "without machine=",
        ),
        ("run()", {"pins": {"led": 2}}, "pins.led is 2, which this board cannot use"),
        ("run()", {"watchdog": True}, 'remove "watchdog"'),
        ("run()", {"wifi": {"ssid": "home", "password": ""}}, 'remove "wifi"'),
    ],
)
def test_mistake_is_one_line_and_status_1_before_the_flash_is_touched(start, tmp_path, source, settings, remedy):
    program = start(source, **settings)

    assert program.exit_status() == 1
    assert remedy in program.output
    assert program.output.count("\n") == 1
    assert not (tmp_path / "data").exists()


def test_machine_class_instead_of_an_instance_is_one_line(start):
    program = start("run(machine=micro.main.Map)")

    assert program.exit_status() == 1
    assert "must be an instance" in program.output
    assert program.output.count("\n") == 1


def test_startup_modules_are_unloaded(start):
    program = start("run()")

    loaded = program.ask("sorted(__import__('sys').modules)")

    assert "'micro.main'" in loaded
    assert not any(f"'micro.{name}'" in loaded for name in ("settings", "arguments", "wifi", "pins"))
    assert program.ask("hasattr(__import__('micro'), 'settings')") == "False"


def test_app_can_read_its_own_settings(start):
    program = start(
        """
        import micro.settings
        async def app(board):
            print("ROOM", micro.settings.load("board.json")["app"])
        run(app)
        """,
        app="kitchen",
    )

    program.expect("ROOM kitchen")


# Stopping


@pytest.mark.parametrize(
    ("line", "last_words"),
    [
        ("main.ctrl_c()", "KeyboardInterrupt"),
        ("main.break_writes(KeyboardInterrupt()) or put('a', 'b')", "KeyboardInterrupt"),  # inside the member's task
        ("main.break_writes(OSError(5)) or put('a', 'b')", "I/O error"),
        ("main.break_writes(MemoryError()) or put('a', 'b')", "out of memory"),
        ("main.sys.exit(3)", "(end)"),
    ],
)
@pytest.mark.contract("B1")
def test_pump_goes_off_however_the_member_stops(start, line, last_words):
    program = start("run(pumping_app)")
    program.expect("PUMP ON")

    program.type(f"import __main__ as main\n{line}\n")

    program.expect("PUMP OFF")
    program.expect(last_words)


@pytest.mark.contract("B1")
def test_pump_goes_off_after_a_second_ctrl_c_during_the_cleanup(start):
    program = start("""
        async def app(board):
            @board.while_leader
            async def pump(lead):
                try:
                    ctrl_c()
                    await asyncio.Event().wait()
                finally:
                    ctrl_c()
                    await asyncio.sleep(0.05)
                    print("PUMP OFF")
        run(app)
    """)

    program.expect("PUMP OFF")
    program.expect("KeyboardInterrupt")


def test_member_can_run_again_after_ctrl_c(start):
    program = start("""
        async def first(board):
            try:
                await board.put("key", "kept")
                ctrl_c()
                await asyncio.Event().wait()
            finally:
                print("CLEANED UP")
        try:
            run(first)
        except KeyboardInterrupt:
            run(pumping_app)
    """)

    program.expect("CLEANED UP")
    program.expect("PUMP ON")
    program.type("await get('key')\n")
    program.expect("'kept'")


# Faults on a board

BLINKS_AND_FEEDS = """
async def observe():
    await until(lambda: len(machine.levels.get("LED", ())) >= 8)
    print("BLINKS", machine.levels["LED"][:8], "FED", machine.feeds is not None and machine.feeds >= 8)
be_a_board()
asyncio.create_task(observe())
run()
"""


@pytest.mark.parametrize(
    ("settings", "cause", "is_fed"),
    [
        ({"pins": {"led": 99}, "watchdog": True}, "pins.led is 99", True),
        ({"pins": {"led": 99}, "watchdog": 1}, "pins.led is 99", True),
        ({"pins": {"led": 99}, "app": {"watchdog": True}}, "pins.led is 99", False),
        ({"text": '{"watchdog" : true, "id": }'}, "board.json", True),
        ({"text": '{"id": }'}, "board.json", False),  # a watchdog would interrupt the copying of the corrected file
    ],
)
@pytest.mark.contract("B5")
def test_board_halts_and_blinks_after_a_lasting_fault(start, tmp_path, settings, cause, is_fed):
    program = start(BLINKS_AND_FEEDS, **settings)

    assert cause in program.expect("halted until the board is reset\n")
    program.expect(f"BLINKS [1, 0, 1, 0, 1, 0, 0, 0] FED {is_fed}\n")
    assert cause in program.ask("status()['problem']")
    assert not (tmp_path / "data").exists()


FAULT = """
be_a_board()
skipped_ms = 0
now_ms = micro.main.Clock.now_ms
micro.main.Clock.now_ms = lambda clock: now_ms(clock) + skipped_ms
sleep = asyncio.sleep
async def observe(board):
    global skipped_ms
    await until(lambda: "failure" in board.problems)
    asyncio.sleep = lambda seconds: sleep(seconds / 20)
    for skipped_ms in (0, 300_000):
        feeds = machine.feeds
        await until(lambda: machine.feeds > feeds + 50)
        print("STILL HALTED", board.is_leader, board.status()["problem"])
async def app(board):
    await board.put("key", "value")
    asyncio.create_task(observe(board))
    break_writes(%s)
    await board.put("key", "lost")
run(app)
"""


@pytest.mark.parametrize("error", ["MemoryError()", "OSError(5)"])
@pytest.mark.contract("B5")
def test_transient_fault_resets_the_board_but_not_within_five_minutes_of_its_start(start, error):
    program = start(FAULT % error, watchdog=True)

    assert "restarts within 5 minutes" in program.expect("STILL HALTED False")
    assert "STILL HALTED" not in program.expect("RESET")


@pytest.mark.contract("B1")
def test_exhausted_heap_still_stops_the_pump_feeds_the_watchdog_and_resets(start):
    program = start(
        """
        import gc
        be_a_board()
        machine.Pin = None  # its stand-in allocates
        machine.reset = lambda: print("RESET", machine.feeds >= 5)
        micro.main.Clock.now_ms = lambda clock, real=micro.main.Clock.now_ms: real(clock) + skipped_ms
        skipped_ms = 0
        leak = None
        def feed():
            global skipped_ms
            machine.feeds += 1
            if leak and machine.feeds > 10:
                skipped_ms = 300_000
        machine.feed = feed
        async def app(board):
            @board.while_leader
            async def pump(lead):
                global leak
                try:
                    gc.threshold(-1)
                    machine.feeds = 0
                    for size in (4096, 256, 16):
                        try:
                            while True:
                                leak = (leak, bytes(size))
                        except MemoryError:
                            pass
                    while True:
                        leak = (leak, bytes(16))
                finally:
                    print("PUMP OFF")
        run(app)
        """,
        watchdog=True,
    )

    program.expect("PUMP OFF")
    program.expect("out of memory")
    program.expect("RESET True")


def test_bug_shows_its_traceback_and_never_resets_the_board(start):
    program = start(FAULT % "KeyError('bug')", watchdog=True)

    program.expect("Traceback")
    program.expect("STILL HALTED False")
    program.expect("STILL HALTED False")
    assert "KeyError('bug'" in program.expect("\n")


@pytest.mark.parametrize("statement", ["await leave()", "board.while_leader(leave)", "asyncio.create_task(leave())"])
@pytest.mark.contract("B5")
def test_exit_in_any_task_halts_a_board_instead_of_rebooting_it(start, statement):
    program = start(f"""
        async def leave(*_):
            sys.exit("no sensor")
        async def app(board):
            {statement}
        be_a_board()
        run(app)
    """)

    assert "no sensor" in program.expect("halted until the board is reset")


@pytest.mark.parametrize(
    ("entry", "remedy"),
    [
        ("run(app)", "is_up = True"),
        ("asyncio.run(micro.main.serve(micro.settings.load('board.json'), app))", "skipped_ms = 300_000"),
    ],
)
def test_watchdog_starts_after_the_log_is_loaded_and_names_resolve_or_five_minutes_pass(start, entry, remedy):
    program = start(
        f"""
        import micro.settings, micro.udp
        be_a_board()
        is_up, skipped_ms, lookups = False, 0, []
        micro.main.Clock.now_ms = lambda clock, real=micro.main.Clock.now_ms: real(clock) + skipped_ms
        def address_of(text, real=micro.udp.address_of):
            if "kitchen" in text and not is_up:
                lookups.append(machine.feeds)
                raise ValueError("no answer")
            return real(text.replace("kitchen", "127.0.0.1"))
        micro.udp.address_of = address_of
        async def app(board):
            global is_up, skipped_ms
            await until(lambda: len(lookups) == 2)
            print("FEEDS DURING LOOKUPS", lookups)
            {remedy}
            await until(lambda: machine.feeds)
            print("FED")
        {entry}
        """,
        watchdog=True,
        join=True,
        peers={"b": {"address": "udp://kitchen:9", "key": "b" * 64}},
    )

    program.expect("FEEDS DURING LOOKUPS [None, None]")
    program.expect("FED")


def test_blocking_app_starves_the_watchdog(start):
    program = start(
        """
        import time
        be_a_board()
        async def app(board):
            await until(lambda: machine.feeds)
            feeds = machine.feeds
            time.sleep(0.6)
            print("FEEDS", machine.feeds - feeds)
        run(app)
        """,
        watchdog=True,
    )

    program.expect("FEEDS 0")


def test_member_starts_before_the_router_and_says_why_it_is_offline(start):
    program = start(
        """
        station = hardware.PicoStation()
        sys.modules["network"] = station.module()
        async def app(board):
            await until(lambda: station.request)
            station.fail(station.NO_AP_FOUND)
            await until(lambda: "no such network" in board.status()["problem"])
            print("OFFLINE", board.status())
        run(app)
        """,
        wifi={"ssid": "home", "password": "open sesame"},
    )

    program.expect("OFFLINE")
    program.expect("\n")
    assert "sesame" not in program.output


# The prompt


def test_piped_lines_get_one_answer_each_and_no_echo(start):
    program = start("run()")

    program.type(
        "\nstatus()['id']\nx = 2\nx\nnothing\nawait put('k', 'v')\nlocal.get('k')\nwait_for_change('k', 'u')\n"
    )

    lines = program.expect("'v'\n'v'\n").splitlines()
    assert lines == ["None", "'a'", "None", "2", "NameError: name 'nothing' isn't defined", "None"]


def test_serial_prompt_echoes_and_edits_and_survives_ctrl_d(start):
    program = start("""
        import micro.prompt
        micro.prompt.sys = hardware.Module(stdin=hardware.SerialInput(), stdout=sys.stdout)
        run()
    """)

    program.type("\x7fstatuz\x7fs\x1b[A\x1b[3~()['id']\r")
    assert program.expect("'a'\n") == "--> statuz\b \bs()['id']\n"
    program.type("\x04await put('k', 'v')\r")
    program.expect("the member keeps running")
    program.expect("--> await put('k', 'v')\n--> ")


def test_aiorepl_cannot_stall_the_member_or_disable_ctrl_c(start):
    program = start("sys.modules['aiorepl'] = hardware.Aiorepl(); run()")

    program.type("\x04\x01p")

    program.expect("the member keeps running")
    program.expect("STORED")
    assert "CTRL-C" not in program.output


def test_aiorepl_lets_go_of_the_input_even_while_it_awaits_a_command(start):
    program = start("""
        sys.modules["aiorepl"] = hardware.Aiorepl()
        async def app(board):
            await until(lambda: "go" in os.listdir())
            ctrl_c()
        async def let_others_run():
            for _ in range(10):
                await asyncio.sleep(0)
        try:
            run(app)
        except KeyboardInterrupt:
            asyncio.run(let_others_run())
            print("READERS", sum(entry[2] is sys.stdin for entry in asyncio.core._io_queue.map.values()))
    """)
    program.type("w")
    program.expect("WAITING")

    (program.folder / "go").touch()

    program.expect("READERS 0")
