"""curl, a generated TypeScript client and schemathesis, against `quorate gateway` and a typed machine."""

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.docs import pages
from tests.gateway.programs import GENERATOR, NODE_MODULES, SCHEMATHESIS, require_programs
from tests.gateway.served import Gateway, connect, one_member
from tests.support import timeouts
from tests.support.daemons import CLEAN_ENV

HERE = Path(__file__).parent
MACHINE = "tests.gateway.laundry:Laundry"


@pytest.fixture(autouse=True)
def programs():
    require_programs()


@pytest.fixture
def url(tmp_path):
    """The URL of a gateway process with a new cluster. The test fails if the gateway logs a traceback."""
    with one_member(tmp_path, "--machine", MACHINE) as member, Gateway(tmp_path, member.client_address) as gateway:
        yield gateway.url
    assert "Traceback" not in gateway.log.read_text()


def run(*command, cwd, **variables):
    return timeouts.run(list(map(str, command)), 300, CLEAN_ENV | variables, cwd)


def test_shell_and_curl_use_the_same_cluster(tmp_path):
    commands = [
        "printf '#!/bin/sh\\necho backed up; exit 7\\n' > backup.sh && chmod +x backup.sh",
        'quorate lock --ttl 600 --timeout 60 nightly -- ./backup.sh || echo "exit code $?"',
        "quorate call --timeout 60 submit wash",
        "quorate gateway --listen 127.0.0.1:7401 --timeout 60 &",
        "curl -X PUT --data-binary hello http://127.0.0.1:7401/v1/kv/greeting",
        "curl http://127.0.0.1:7401/v1/kv/greeting",
        """curl --json '{"id": "wash"}' http://127.0.0.1:7401/v1/call/submit""",
        "curl http://127.0.0.1:7401/openapi.json",
        "quorate get --timeout 60 greeting",
    ]
    setup = f"quorate serve --name n1 --data-dir d1 --peers n1=127.0.0.1:7101 --machine {MACHINE} 2> n1.log &\n"

    printed = pages.run([pages.Block("sh", text, line) for line, text in enumerate(commands, 1)], tmp_path, setup)

    _, locked, called, _, _, value, submitted, document, stored = (text.strip() for text in printed.values())
    assert locked.splitlines()[-2:] == ["backed up", "exit code 7"]
    assert (called, submitted) == ("1", "2")
    assert value == stored == "hello"
    assert "/v1/call/submit" in json.loads(document)["paths"]


@pytest.mark.extended
def test_generated_typescript_client_is_typed_and_works(url, tmp_path):
    folder = shutil.copytree(HERE / "typescript", tmp_path / "typescript")
    (folder / "node_modules").symlink_to(NODE_MODULES)
    options = ("--output", "quorate.d.ts", "--default-non-nullable=false")
    generated = run(GENERATOR, f"{url}/openapi.json", *options, cwd=folder)
    assert generated.returncode == 0, generated.stderr

    sources = ("client.mts", "mistakes.mts")
    checks = ("--noEmit", "--strict", "--skipDefaultLibCheck")  # only TypeScript's own declarations are skipped
    compiled = run(NODE_MODULES / ".bin/tsc", *checks, "--module", "nodenext", *sources, cwd=folder)
    ran = run("node", "client.mts", url, cwd=folder)

    lines = enumerate((folder / "mistakes.mts").read_text().splitlines(), 1)
    wrong = {("mistakes.mts", str(number)) for number, line in lines if line.endswith("// wrong")}
    assert set(re.findall(r"^(\S+)\((\d+),\d+\): error", compiled.stdout, re.MULTILINE)) == wrong, compiled.stdout
    assert ran.returncode == 0, ran.stderr
    assert json.loads(ran.stdout) == {
        "calls": [1, "WOOL", "sock", 1],
        "refusal": [409, "none", "there is no job dry"],
        "values": ["hello", "hello"],
        "released": 204,
    }


@pytest.mark.extended
def test_schemathesis_finds_no_server_error_and_no_undocumented_response(url, tmp_path):
    checks = (
        *("not_a_server_error", "status_code_conformance", "content_type_conformance"),
        *("response_headers_conformance", "response_schema_conformance"),
    )
    options = (
        *("--checks", ",".join(checks), "--phases", "coverage,fuzzing", "--max-examples", 10),
        *("--generation-deterministic", "--no-shrink", "--suppress-health-check", "all", "--request-timeout", 120),
    )
    hooks = str(HERE / "schemathesis_hooks.py")

    ran = run(SCHEMATHESIS, "run", f"{url}/openapi.json", *options, cwd=tmp_path, SCHEMATHESIS_HOOKS=hooks)

    assert ran.returncode == 0, ran.stdout + ran.stderr
    with connect(url) as http:
        paths = http.get("/openapi.json").json()["paths"]
    responses = [line.split() for line in (tmp_path / "statuses.txt").read_text().splitlines()]
    succeeded = {(method.lower(), path) for status, method, path in responses if status.startswith("2")}
    assert succeeded >= {(method, path) for path in paths for method in paths[path]}
