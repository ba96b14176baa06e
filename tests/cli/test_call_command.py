"""`quorate call`, against real members."""

import json
import subprocess
import sys
from decimal import Decimal

import pytest

from examples.scheduler import Scheduler
from quorate import LocalCluster, Machine, Member, Refused, command, query
from tests.support.daemons import free_ports
from tests.support.shell import Shell
from tests.typed.tills import Till


class Busy(Refused):
    pass


class Words(Machine):
    @query
    def show(
        self,
        text: str | None = None,
        number: int | str = 0,
        data: bytes = b"",
        price: Decimal = Decimal(0),
        sizes: tuple[int, ...] = (),
        limit: int | None = 1,
    ) -> str:
        """\x1b[2JShow the arguments."""
        return repr((text, number, data, price, sizes, limit))

    @command
    def refuse(self) -> None:
        raise Busy("try later")

    @command
    def crash(self) -> None:
        raise KeyError


@pytest.fixture
def serve(closing):
    def serve(nodes=1, **settings):
        cluster = closing(LocalCluster(nodes, listen=True, **settings))
        return cluster, Shell("--endpoints", cluster.endpoints, "--timeout", "60")

    return serve


def test_commands_and_queries_print_json(serve):
    _, shell = serve(machine=Scheduler)

    assert shell("call", "submit", "wash") == "null\n"
    assert shell("call", "submit", "priority=3", "id=a=b") == "null\n"
    assert shell("call", "submit", "--arguments", "-", input='{"id": "dry"}') == "null\n"
    job = json.loads(shell("call", "claim", "600000"))
    assert job == {"id": "a=b", "priority": 3, "state": "RUNNING", "tries": 2, "token": 1, "result": None}
    shell("call", "finish", "--arguments", '{"id": "a=b", "token": 1, "result": "clean"}')
    assert shell.json("call", "result", "id=a=b") == {"ok": True, "result": "clean"}
    assert shell("call", "result", "id=a=b", "--consistency", "stale") == '"clean"\n'


def test_calls_are_listed_without_a_name(serve):
    _, shell = serve(machine=Scheduler)

    lines = shell("call").splitlines()
    assert lines[:3] == [
        "Scheduler, version 1",
        "command  claim(lease_ms: int = 5000) -> Job | None",
        "           Claim the oldest job of the highest priority; nobody else gets it until the lease expires.",
    ]
    assert "query    result(id: str) -> str | None" in lines
    assert lines[-1].startswith("record   Job(id: str, priority: int, state: 'WAITING' | 'RUNNING' | ")
    listed = shell.json("call")
    assert listed["calls"]["submit"]["arguments"]["required"] == ["id"]
    assert listed["calls"]["claim"]["result"]["anyOf"][0] == {"$ref": "#/$defs/Job"}
    assert list(listed["$defs"]) == ["Job"]


def test_arguments_are_read_by_their_type(serve):
    _, shell = serve(machine=Words)

    shown = json.loads(shell("call", "show", "null", "5", "wash", "1.10", "[1, 2]", "null"))
    assert shown == repr(("null", 5, b"wash", Decimal("1.10"), (1, 2), None))
    shown = json.loads(shell("call", "show", '"5"', "1.5", "\udcff", "limit=-1"))
    assert shown == repr(('"5"', "1.5", b"\xff", Decimal(0), (), -1))
    assert "\\x1b[2JShow" in shell("call")


def test_errors_have_the_usual_exit_codes(serve):
    _, shell = serve(machine=Words)

    assert "did you mean 'show'" in shell("call", "shwo", code=2)
    assert "there is no argument limt" in shell("call", "show", "limt=1", code=2)
    assert "text is given twice" in shell("call", "show", "a", "text=b", code=2)
    assert "too many arguments" in shell("call", "crash", "now", code=2)
    assert "sizes[1] must be an integer" in shell("call", "show", "sizes=[1, 1.5]", code=2)
    assert "not valid Unicode" in shell("call", "show", "\udcff", code=2)
    assert "not valid JSON" in shell("call", "show", "--arguments", "{", code=2)
    assert "must be an object" in shell("call", "show", "--arguments", "[]", code=2)
    assert shell.json("call", "refuse", code=5) == {"ok": False, "error": "Busy", "message": "try later"}
    assert shell.json("call", "crash", code=5)["error"] == "CommandFailed"


@pytest.mark.contract("T7")
def test_declared_checks_run_from_the_first_call_of_a_cluster(serve):
    _, shell = serve(3, machine=Till)

    rejected = shell.json("call", "pay", '{"cents": -1}', "0", code=2)

    assert (rejected["error"], rejected["message"]) == ("WrongArgument", "Till.pay: payment is invalid: too small")
    assert shell("call", "pay", '{"cents": 1}', "10") == "22\n"


def test_closed_standard_input_is_a_usage_error():
    line = '"$0" -m quorate call submit --arguments - <&-'

    ran = subprocess.run(["sh", "-c", line, sys.executable], capture_output=True, text=True, check=False)

    assert ran.returncode == 2
    assert "standard input, which is closed" in ran.stderr


def test_cluster_without_a_typed_machine_says_so(serve):
    _, shell = serve()

    assert "runs KeyValue, which is not a typed machine" in shell("call", code=5)


def test_witness_is_enough_as_an_endpoint(serve):
    cluster, _ = serve(3, witnesses=1, machine=Scheduler)
    shell = Shell("--endpoints", cluster.endpoints.split(",")[2], "--timeout", "60")

    assert shell("call", "submit", "wash") == "null\n"


def test_call_imports_neither_the_machine_nor_the_web_libraries(serve):
    cluster, _ = serve(machine=Scheduler)
    arguments = ["call", "submit", "wash", "--endpoints", cluster.endpoints, "--timeout", "60"]

    ran = subprocess.run(
        [sys.executable, "-X", "importtime", "-m", "quorate", *arguments],
        capture_output=True,
        text=True,
        check=True,
    )

    assert ran.stdout == "null\n"
    imported = {line.rpartition("|")[2].strip().partition(".")[0] for line in ran.stderr.splitlines()}
    assert imported & {"quorate", "examples", "fastapi", "pydantic", "uvicorn"} == {"quorate"}


def test_embedded_member_describes_its_machine(tmp_path):
    peer, endpoint = (f"127.0.0.1:{port}" for port in free_ports(2))
    with Member(Scheduler, name="n1", peers=f"n1={peer}", data_dir=tmp_path / "data", client_listen=endpoint):
        assert Shell("--endpoints", endpoint, "--timeout", "60")("call", "submit", "wash") == "null\n"


def test_store_commands_work_beside_a_machine(serve):
    _, shell = serve(machine=Words)
    lease = shell("lease", "grant", "3600").strip()

    for line in (
        "cas --absent k 1",
        "cas k 1 2",
        f"put k 3 --lease {lease}",
        "cas k 3 4 --keep-lease",
        "put t 1 --ttl 3600",
    ):
        assert shell(*line.split()) == "ok\n"
    assert "another value" in shell("cas", "k", "1", "5", code=1)
    assert shell("get", "k") == shell("get", "k", "--consistency", "stale") == "4\n"
    for line in ("list", f"show {lease}", f"keep-alive --once {lease}", f"revoke {lease}"):
        shell("lease", *line.split())
    shell("import", input=shell("export"))
    for line in ("quota set none", "quota show", "state", "get --prefix t", "delete t", "put t 1", "delete --prefix t"):
        shell(*line.split())
