"""`quorate check` says about a class what a member would."""

import json
from pathlib import Path

import pytest

from quorate import LocalCluster, QuorateError
from tests.storage.banks import BANK, DOUBLED, contents, crashed, quorate, release, running
from tests.support.local_fixtures import time_lapse

__all__ = ["time_lapse"]

FILE = Path("Bank.schema.json")
SECOND = BANK.replace("    total: int", "    version = 2\n    total: int")
HARMFUL = {
    "the command deposit is missing": BANK.replace("def deposit", "def pay_in"),
    "the argument amount of deposit is missing": BANK.replace("amount", "cents"),
    "Payment.size was int and is now str": BANK.replace("size: int", "size: str"),
    "the default of the argument memo": BANK.replace(' = b"\\xff"', ""),
    "still supports version 1": SECOND.replace("version = 2", "version = oldest = 2"),
}


@pytest.fixture
def check(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def run(source, *arguments):
        release(monkeypatch, source)
        result = quorate("check", "app:Bank", *arguments)
        return result.exit_code, result.output

    return run


@pytest.fixture
def data(tmp_path, monkeypatch):
    return crashed(release(monkeypatch, BANK), tmp_path / "data")


def test_file_has_one_readable_line_for_each_part(check):
    assert check(BANK, "--write") == (0, f"wrote {FILE}\n")
    before = FILE.read_text().splitlines()
    assert check(BANK) == (0, "Bank is safe to deploy\n")

    edited = BANK.replace("    total: int", "    total: int\n    owner: str = 'nobody'")
    assert check(edited) == (0, "new: the field owner\nBank is safe to deploy; record it with --write\n")
    assert check(edited, "--write")[0] == 0
    assert set(FILE.read_text().splitlines()) ^ set(before) == {'   "owner": {"type": "str", "default": "nobody"},'}


@pytest.mark.parametrize(
    "edited",
    [
        BANK.replace("Payment", "Transfer"),
        BANK.replace("amount", "cents").replace("cents: int", "cents: Annotated[int, Was('amount')]"),
        SECOND,
        BANK.replace("\\xff", "\\xfe"),
        BANK.replace("size: int", "size: int | None"),
    ],
    ids=["renamed class", "declared argument", "raised version", "argument default", "wider type"],
)
def test_harmless_edit_is_safe(check, data, edited):
    check(BANK, "--write")
    assert check(edited, data)[0] == 0


def test_another_default_is_safe_unless_a_replay_would_store_it(check, data):
    edited = BANK.replace('= "cash"', '= "{}"')
    check(BANK, "--write")

    assert check(edited)[0] == 0
    assert "changes the effect of remind" in check(edited, data)[1]


def test_declared_removal_is_listed(check):
    check(BANK, "--write")
    edited = BANK.replace("(Machine)", "(Machine, drops=['payments'])").replace("    payments: list[Payment]", "")
    assert check(edited) == (0, "removed: the field payments\nBank is safe to deploy; record it with --write\n")


def test_removal_by_oldest_alone_gets_a_warning(check):
    check(SECOND, "--write")
    edited = SECOND.replace("version = 2", "version = oldest = 2").replace("    payments: list[Payment]", "")
    code, output = check(edited)
    assert code == 0
    assert "warning: the field payments is missing, so its data is kept" in output


@pytest.mark.parametrize("problem", HARMFUL)
def test_harmful_edit_fails_in_the_words_of_a_member(check, data, problem):
    check(BANK, "--write")
    before = FILE.read_bytes()

    code, output = check(HARMFUL[problem], "--write")

    assert (code, FILE.read_bytes()) == (1, before)
    assert problem in output
    FILE.unlink()
    code, from_data = check(HARMFUL[problem], data)
    assert code == 1
    assert all(line.removeprefix("problem: ") in from_data for line in output.splitlines() if "problem: " in line)


def test_edited_body_is_found_in_a_directory_which_stays_unchanged(check, data):
    with (data / "results").open("ab") as notes:
        notes.write(b"a torn tail, which a member would cut off")
    before = contents(data)

    assert check(BANK, data) == (0, "Bank is safe to deploy\n")
    code, output = check(DOUBLED, data)

    assert (code, contents(data)) == (1, before)
    assert "changes the result of deposit; start the release that wrote it" in output


@pytest.mark.parametrize(
    ("value", "problem"),
    [("[self.total]", ""), ("[1 // (self.total - 300)]", "ZeroDivisionError"), ("['half']", "cannot be saved")],
)
def test_migrate_runs_on_a_copy_of_the_data(check, data, value, problem):
    source = f"{SECOND}\n    shares: list[int]\n    def migrate(self, before):\n        self.shares = {value}\n"
    before = contents(data)

    code, output = check(source, data)

    assert (code, contents(data)) == (1 if problem else 0, before)
    assert problem in output


def test_migrate_that_was_not_tried_gets_a_warning(check, data):
    migrate = "\n    def migrate(self, before):\n        self.total += 1\n"
    check(BANK, "--write")

    code, output = check(BANK + migrate, data)
    assert code == 0
    assert "warning: migrate never runs" in output
    assert "warning: migrate was not tried" in check(SECOND + migrate)[1]
    assert "migrate" not in check(SECOND + migrate, data, "--write")[1]
    assert "migrate" not in check(SECOND + migrate)[1]


DEFAULTS = f"""{BANK}
    rate: float = 2.0
    large: int = 2**60 + 1
    rates: dict[str, list[float]] = {{"z": [1.0, -0.0, 1e20], "a": [0.5]}}
    anything: Any = {{"z": 1.0, "é": [True, 3]}}
    first: Payment = Payment(1, kind="{{}}")
""".replace("import Annotated", "import Any, Annotated")


def as_javascript(text):
    def number(digits):
        return int(float(digits)) if float(digits).is_integer() else float(digits)

    return json.dumps(json.loads(text, parse_int=number, parse_float=number), ensure_ascii=False).encode()


FORMATTERS = {
    "sorted": lambda text: json.dumps(json.loads(text), sort_keys=True, indent=4).encode(),
    "reversed": lambda text: json.dumps(json.loads(text, object_pairs_hook=lambda pairs: dict(pairs[::-1]))).encode(),
    "JavaScript": as_javascript,
    "Notepad": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "PowerShell": lambda text: text.encode("utf-16"),
}


@pytest.mark.parametrize("formatter", FORMATTERS)
def test_verdict_does_not_depend_on_the_format_of_the_file(check, formatter):
    edits = [("= 2.0", "= 2.5"), ("60 + 1", "60 + 2"), ("[True", "[1"), ("total", "held")]
    sources = [DEFAULTS, *(DEFAULTS.replace(*edit) for edit in edits)]
    check(DEFAULTS, "--write")

    def verdicts():
        return [(code, output.splitlines()[-1]) for code, output in map(check, sources)]

    before = verdicts()
    assert before[0] == (0, "Bank is safe to deploy")
    assert before[0] not in before[1:]

    FILE.write_bytes(FORMATTERS[formatter](FILE.read_text()))

    assert verdicts() == before


def test_large_integer_of_an_earlier_release_may_have_been_rounded(check):
    check(DEFAULTS, "--write")
    recorded = json.loads(FILE.read_text())
    recorded["parts"]["fields"]["large"] = {"type": "int", "default": 2**60 + 1}
    FILE.write_bytes(as_javascript(json.dumps(recorded)))

    assert check(DEFAULTS) == (0, "Bank is safe to deploy\n")


def test_nondeterminism_is_a_problem_but_a_failed_call_is_not(check, monkeypatch, tmp_path):
    source = BANK.replace("{self.uuid()}", "{__import__('time').perf_counter_ns()}")
    code, output = check(source, crashed(release(monkeypatch, source), tmp_path / "random"))
    assert code == 1
    assert "the result of remind in Bank, but not its effect" in output

    source = BANK.replace("+= amount", "+= 1 // amount")
    with running(release(monkeypatch, source), tmp_path / "failed") as (cluster, bank):
        with pytest.raises(QuorateError):
            bank.deposit(0)
        cluster.kill(0)
    assert check(source, tmp_path / "failed" / "n1") == (0, "Bank is safe to deploy\n")


def test_running_member_is_refused_but_its_backup_is_checked(check, data, monkeypatch):
    with running(release(monkeypatch, BANK), data.parent) as (cluster, _):
        code, output = check(BANK, data)
        cluster.cluster.backup("monday.backup")

    assert code == 2
    assert "belongs to a running member" in output
    assert check(BANK, "monday.backup")[0] == 0
    assert check(BANK.replace("total", "held"), "monday.backup")[0] == 1
    assert check(BANK.replace("collect", "gather"), "monday.backup")[0] == 1  # a pending alarm calls it


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "create it from the deployed class with --write"),
        (("--schema", "missing/file", "--write"), "No such file"),
        (("missing",), "No such file"),
        ((".",), "data directory"),
        (("junk",), "junk"),
        (("--schema", "junk"), "not a valid schema file"),
    ],
)
def test_unusable_input_is_not_mistaken_for_a_verdict(check, arguments, message):
    Path("junk").write_bytes(b"\xff<<<<<<< HEAD")
    code, output = check(BANK, *arguments)
    assert code == 2
    assert message in output


@pytest.mark.parametrize("change", [{"format": 2}, {"parts": {}}, {"parts": 1}, {"version": None}])
def test_malformed_file_is_rejected(check, change):
    check(BANK, "--write")
    FILE.write_text(json.dumps(json.loads(FILE.read_text()) | change))
    assert check(BANK)[0] == 2


def test_untyped_machine_is_rejected():
    result = quorate("check", "quorate:KeyValue")
    assert result.exit_code == 2
    assert "subclass of quorate.Machine" in result.output


def test_rename_of_a_field_that_not_all_replicas_have_had_is_a_problem(check, tmp_path, monkeypatch):
    fees = BANK.replace("    total: int", "    total: int\n    fees: int").replace(
        "+= amount", "+= amount; self.fees += 1"
    )
    with running(release(monkeypatch, BANK), tmp_path, 3) as (_, bank):
        bank.deposit(100)
    machine = release(monkeypatch, fees)
    with LocalCluster(3, machine=machine, directory=tmp_path) as cluster:
        cluster.kill("n3")
        machine.on(cluster).deposit(100)
        leader = cluster.wait_for_leader()

    code, output = check(fees.replace("fees", "charges"), tmp_path / leader)

    assert code == 1
    assert 'Was("fees")' in output
    assert check(BANK, tmp_path / leader)[0] == 0
