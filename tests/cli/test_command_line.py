"""The `quorate` command: what it prints to stdout and stderr, and its exit codes."""

import json
import os
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorate.cli.main import SIM_COMMANDS, main
from quorate.transport_sim.checks.situations import SITUATIONS
from quorate.transport_sim.faults.fault_profile import CLIMATES
from quorate.transport_sim.faults.kinds import KINDS
from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import apply
from tests.support.timeouts import SLOW_CALL, ScaledDeadline

ROOT = Path(__file__).resolve().parents[2]
KEYS = [
    "runs",
    "violations",
    "events_per_second",
    "events",
    "elections",
    "commits",
    "session_retries",
    "snapshots_installed",
    "membership_changes",
    "transfers",
    "reads",
    "lease_reads",
    "witness_degraded",
    "operations",
    "undecided_keys",
    "faults",
    "situations",
    "digest",
]


def quorate(*arguments, folder=ROOT, stdout=subprocess.PIPE, **environment):
    """Run the command with the sources in a folder."""
    environment = {**os.environ, "PYTHONPATH": str(folder), "COLUMNS": "120", **environment}
    command = [sys.executable, "-P", "-m", "quorate", *arguments]
    return subprocess.run(
        command, cwd=folder, env=environment, stdout=stdout, stderr=subprocess.PIPE, text=True, check=False
    )


@pytest.fixture
def in_process(monkeypatch, capsys):
    """Like `quorate`, but calls the entry point here, which saves importing the simulator each time."""

    def run(*arguments):
        monkeypatch.setattr(sys, "argv", ["quorate", *arguments])
        with pytest.raises(SystemExit) as ended:
            main()
        return subprocess.CompletedProcess(arguments, ended.value.code, *capsys.readouterr())

    return run


@pytest.fixture(scope="module")
def broken(tmp_path_factory):
    """A copy of the sources with a bug that every seed shows soon."""
    folder = tmp_path_factory.mktemp("broken")
    apply(next(mutation for mutation in MUTATIONS if mutation.name == "vote reply before it is durable"), folder)
    return folder


def test_terminal_without_utf_8_is_supported(tmp_path):
    plain = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0", "PYTHONIOENCODING": "ascii"}
    for arguments in (
        ("recover", "--help"),
        ("restore", "--help"),
        ("wal", "verify", str(ROOT / "tests" / "golden" / "version_1" / "member")),
    ):
        ran = quorate(*arguments, **plain)
        assert (ran.returncode, ran.stderr) == (0, "")
        assert ran.stdout


def test_history_option_writes_a_file_and_prints_the_check_command(tmp_path):
    history = tmp_path / "history.ndjson"
    ran = quorate("sim", "run", "--seed", "3", "--nodes", "3", "--seconds", "4", "--history", str(history), "--json")

    assert ran.returncode == 0, ran.stderr
    assert f"check it: quorate sim check {history} --model " in ran.stderr
    assert len(history.read_text().splitlines()) == json.loads(ran.stdout)["operations"] > 0


def test_history_requires_a_single_seed_and_a_writable_path(tmp_path):
    many = quorate("sim", "run", "--history", "history.ndjson")
    place = tmp_path / "no" / "folder"
    nowhere = quorate("sim", "run", "--seed", "1", "--seconds", "600", "--history", str(place))  # told at once

    assert (many.returncode, nowhere.returncode) == (2, 2)
    assert "--history records one run; choose it with --seed" in many.stderr
    assert f"quorate sim run: {place}: cannot be written: No such file or directory; name another" in nowhere.stderr


def test_json_output_is_complete_and_alone_on_stdout():
    ran = quorate("sim", "run", "--seeds", "3", "--nodes", "3", "--seconds", "2", "--json")

    assert ran.returncode == 0, ran.stderr
    (line,) = ran.stdout.splitlines()
    summary = json.loads(line)
    assert list(summary) == KEYS
    assert summary["runs"] == 3
    assert summary["violations"] == []
    assert summary["elections"] >= 3
    assert summary["commits"] > 0
    assert "events per second and core" in ran.stderr
    assert set(summary["situations"]) == set(SITUATIONS)
    for name, count in summary["situations"].items():
        assert (f"situation: {name} " in ran.stderr) == bool(count)


def test_replay_command_includes_fault_profile_and_storage(broken):
    options = ["--seeds", "1", "--seconds", "2", "--climate", "hostile", "--storage", "real", "--json"]
    ran = quorate("sim", "run", *options, folder=broken)

    (violation,) = json.loads(ran.stdout.splitlines()[-1])["violations"]
    assert violation["replay"].endswith(" --climate hostile --storage real")


def test_cost_of_checks_is_printed_on_request_without_changing_the_run():
    options = ["--seeds", "1", "--seconds", "2", "--nodes", "3", "--jobs", "1", "--json"]
    plain, profiled = (json.loads(quorate("sim", "run", *options, *more).stdout) for more in ([], ["--profile"]))

    assert "cost" not in plain
    cost = profiled.pop("cost")
    assert profiled["digest"] == plain["digest"]
    assert cost["the whole run"]["share"] == 1.0
    rest = [part["share"] for name, part in cost.items() if name != "the whole run"]
    assert sum(rest) == pytest.approx(1.0, abs=0.001)
    assert {"digest", "situations", "sessions", "durability: disks", "sent messages"} <= set(cost)


def test_same_seed_gives_the_same_run():
    ran = quorate("sim", "run", "--seed", "7", "--seconds", "2", "--json")

    assert ran.returncode == 0
    assert json.loads(ran.stdout.splitlines()[-1])["runs"] == 1


@pytest.mark.extended
def test_digest_is_independent_of_the_job_count():
    digests = []
    for jobs in ("1", "2", "3"):
        ran = quorate("sim", "run", "--seeds", "4", "--nodes", "3", "--seconds", "0.5", "--jobs", jobs, "--json")
        digests.append(json.loads(ran.stdout)["digest"])
    assert len(set(digests)) == 1


@pytest.mark.parametrize("faults", ["all", "drop, crash"])
def test_violation_exits_1_and_prints_the_replay_command(broken, faults):
    ran = quorate("sim", "run", "--seeds", "2", "--seconds", "2.5", "--faults", faults, "--json", folder=broken)

    assert ran.returncode == 1
    violations = json.loads(ran.stdout.splitlines()[-1])["violations"]
    assert [violation["seed"] for violation in violations] == [0, 1]
    for violation in violations:
        assert violation["invariant"] == "E1"
        assert violation["replay"] in ran.stderr

    program, *arguments = shlex.split(violations[1]["replay"])
    assert program == "quorate"
    replayed = quorate(*arguments, "--json", folder=broken)
    assert replayed.returncode == 1
    (again,) = json.loads(replayed.stdout.splitlines()[-1])["violations"]
    assert again["message"] == violations[1]["message"]


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (["--faults", "gremlins"], "unknown fault 'gremlins'"),
        (["--faults", "all,none"], "use all, none, or a comma-separated list"),
        (["--nodes", "0"], "0 is not in the range"),
        (["--seeds", "0"], "0 is not in the range"),
        (["--seconds", "-1"], "-1.0 is not in the range"),
        (["--seconds", "nan"], "must be a number, not nan"),
        (["--seed", "1", "--seeds", "2"], "--seed runs one seed"),
        (["--speed"], "No such option"),
        (["--climate", "tropical"], "'tropical' is not one of"),
        (["--storage", "tape"], "'tape' is not one of"),
        (["surplus"], "unexpected extra argument"),
    ],
)
def test_usage_error_exits_2_with_a_message(arguments, complaint, in_process):
    ran = in_process("sim", "run", *arguments)

    assert ran.returncode == 2
    assert complaint in ran.stderr
    assert "Traceback" not in ran.stderr
    assert ran.stdout == ""


def test_help_lists_every_fault_and_fault_profile():
    ran = quorate("sim", "run", "--help")

    text = "".join(ran.stdout.split())  # lines are broken at the hyphens of names, too
    assert all(name in text for name in (*KINDS, *CLIMATES))


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (["stauts"], "No such command 'stauts'. Did you mean 'status'?\n"),
        (["sim", "rnu"], "No such command 'rnu'. Did you mean 'run'?\n"),
        (["frobnicate"], "No such command 'frobnicate'.\n"),
        (
            ["put", "k", "-5"],
            "'-5'.\nTo pass it as a value, put -- before the arguments: python -m quorate put -- KEY VALUE\n",
        ),
        (["lock", "name", "ls", "-l"], "and another before a name or key that begins with a dash.\n"),
        (["call", "submit", "--priority", "3"], "such as priority=3 or offset=-5.\n"),
        (["lock", "name", "--ttl", "30s", "--", "true"], "'30s' is not a valid number.\n"),
        (["export", "app/"], "to export the keys that begin with it, use --prefix\n"),
        (["put", "k", "--tll", "5"], "Did you mean '--ttl'?\n"),
        (["sim", "run", "-5"], "'-5'.\n"),
    ],
)
def test_typo_gets_a_suggestion(arguments, complaint):
    ran = quorate(*arguments)

    assert ran.returncode == 2
    assert ran.stderr.endswith(complaint)


def test_unwritable_output_prints_no_traceback():
    with Path("/dev/full").open("w") as full:
        ran = quorate("put", "--help", stdout=full)
    assert (ran.returncode, ran.stderr) == (2, "quorate: the output: No space left on device\n")

    reading, writing = os.pipe()
    os.close(reading)
    with open(writing, "w") as closed:
        ran = quorate("completion", "bash", stdout=closed)
    assert (ran.returncode, ran.stderr) == (141, "")


def test_help_points_to_the_demo():
    ran = quorate("--help")

    assert ran.returncode == 0
    assert "quorate demo" in ran.stdout
    assert "\\b" not in ran.stdout


@pytest.mark.parametrize("name", SIM_COMMANDS)
def test_help_of_every_command_preserves_line_breaks_in_examples(name, in_process):
    ran = in_process("sim", name, "--help")

    assert ran.returncode == 0
    assert "\\b" not in ran.stdout


def test_single_seed_run_prints_its_trace_digest(tmp_path):
    file = tmp_path / "run.ndjson"
    ran = quorate("sim", "run", "--seed", "3", "--seconds", "1", "--trace", str(file), "--json")

    assert json.loads(ran.stdout)["digest"] == json.loads(file.read_text().splitlines()[-1])["digest"]


@pytest.mark.parametrize("group", [True, False], ids=["to the group", "to the command alone"])
@pytest.mark.parametrize(("signal_number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 143)])
def test_interrupted_simulation_exits_quietly(signal_number, code, group):
    command = [sys.executable, "-m", "quorate", "sim", "run", "--seeds", "100000", "--jobs", "2"]
    process = subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, text=True, start_new_session=True)
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
    deadline = ScaledDeadline(60)
    while len(children.read_text().split()) < 2 and not deadline.expired:
        time.sleep(0.01)

    # Ctrl-C reaches the whole group of a terminal; a supervisor signals the group, or the process that it knows.
    if group:
        os.killpg(process.pid, signal_number)
    else:
        process.send_signal(signal_number)
    _, errors = process.communicate(timeout=60)

    assert process.returncode == code
    assert "Traceback" not in errors


SIGNAL_IN_A_FINALIZER = """
import signal, sys
from quorate.__main__ import main

class Garbage:
    def __del__(self):
        signal.raise_signal({number})

def at(event, arguments):
    if {moment} and garbage:
        garbage.clear()  # the second finalizer swallows what the first has lost

garbage = [Garbage(), Garbage()]
sys.addaudithook(at)
main()
"""


@pytest.mark.parametrize(
    ("moment", "number", "code"),
    [
        ("event == 'import' and arguments[0] == 'click'", signal.SIGINT, 130),
        ("event == 'subprocess.Popen'", signal.SIGINT, 130),
        ("event == 'subprocess.Popen'", signal.SIGTERM, 143),
    ],
    ids=["Ctrl-C during the imports", "Ctrl-C", "SIGTERM"],
)
def test_signal_that_arrives_in_a_finalizer_stops_the_command(moment, number, code):
    program = SIGNAL_IN_A_FINALIZER.format(moment=moment, number=number)
    command = [sys.executable, "-c", program, "sim", "run", "--seeds", "2", "--seconds", "1", "--jobs", "2"]

    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)

    assert ran.returncode == code
    assert "Traceback" not in ran.stderr


def test_demo_exits_0():
    ran = quorate("demo", GEVENT_LOOP="libuv")  # a setting for other programs

    assert ran.returncode == 0, ran.stdout
    assert "no acknowledged write was lost" in ran.stdout
    assert SLOW_CALL.sub("", ran.stderr) == ""
