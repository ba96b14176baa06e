"""Django, Flask and FastAPI services, under real servers whose processes share one member."""

import ast
import os
import re
import resource
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import httpx
import pytest

from tests.support.daemons import CHECKOUT, free_ports, quorate
from tests.support.waiting import until
from tests.support.web import check_failure

WITHIN_S = 60


class Server:
    """A server in dev mode, in a process group of its own."""

    def __init__(self, command, data_dir, cleanup):
        (port,) = free_ports(1)
        program, *arguments = command.format(port=port).split()
        environment = {"QUORATE_DEV": "1", "QUORATE_DATA_DIR": str(data_dir), "QUORATE_SYNC": "never"}
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}  # a file would fail with the disk
        process = quorate(*arguments, program=program, environment=environment, process_group=0, **output)
        self._group, self._lines = cleanup.enter_context(process).pid, []
        cleanup.callback(lambda: print(self.log))
        cleanup.enter_context(ThreadPoolExecutor(1)).submit(self._read, process.stdout)
        cleanup.callback(os.killpg, self._group, signal.SIGKILL)
        self.http = httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=WITHIN_S, headers={"Connection": "close"})
        cleanup.callback(self.http.close)
        until(self.is_live, "for the server to start", WITHIN_S, pause_s=0.1)

    @property
    def log(self):
        return "".join(self._lines)

    def _read(self, output):
        for line in output:
            self._lines.append(line)

    def is_live(self):
        with suppress(httpx.ConnectError):
            return self.http.get("/livez").status_code == 200
        return False

    def assert_reports_a_failed_disk(self, method, path):
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with suppress(ProcessLookupError):
                if os.getpgid(pid) == self._group:
                    resource.prlimit(pid, resource.RLIMIT_FSIZE, (0, 0))
        response = self.http.request(method, path)
        check_failure(response.status_code, response.json())
        until(lambda: self.http.get("/livez").status_code == 503, "for the liveness check to fail", pause_s=0.1)


@pytest.fixture
def serve(tmp_path):
    with ExitStack() as cleanup:
        yield lambda command: Server(command, tmp_path / "data", cleanup)


def test_flask_example_has_at_most_10_lines_about_quorate():
    _, *code = ast.parse((CHECKOUT / "examples/web/shop_flask.py").read_text(encoding="utf-8")).body

    assert len(re.findall(r"(?im)^.*(quorate|member|shop|failure)", ast.unparse(code))) <= 10


@pytest.mark.contract("H9", "H10")
def test_django_workers_count_each_sale_once_and_report_a_failure(serve):
    options = "--no-control-socket --access-logfile - --access-logformat %(m)s%(p)s tests.member.plain_django"
    server = serve("gunicorn --workers 4 --chdir examples/web --bind 127.0.0.1:{port} " + options)
    counts = []

    def all_workers_have_sold():
        with ThreadPoolExecutor(8) as pool:
            counts.extend(response.json()["sold"] for response in pool.map(server.http.post, ["/sales/tea"] * 8))
        return len(set(re.findall(r"POST<\d+>", server.log))) == 4

    until(all_workers_have_sold, timeout=WITHIN_S, pause_s=0.1)
    assert sorted(counts) == list(range(1, len(counts) + 1))
    until(lambda: server.http.get("/sales/tea").json() == {"sold": len(counts)}, pause_s=0.1)
    server.assert_reports_a_failed_disk("POST", "/sales/tea")


def test_flask_counts_sales_and_reports_a_failure(serve):
    server = serve("flask --app examples/web/shop_flask run --port {port}")

    assert server.http.post("/sales/tea").json() == server.http.get("/sales/tea").json() == {"sold": 1}
    server.assert_reports_a_failed_disk("POST", "/sales/tea")


@pytest.mark.contract("H9", "H10")
def test_fastapi_service_has_several_workers_and_reports_a_failure(serve):
    server = serve("uvicorn examples.web.service:app --workers 2 --timeout-worker-healthcheck 60 --port {port}")
    until(lambda: server.log.count("Application startup complete") == 2, "for both workers", WITHIN_S)

    assert server.http.put("/flags/dark").status_code == 204
    until(lambda: server.http.get("/flags").json() == ["dark"], pause_s=0.1)
    server.assert_reports_a_failed_disk("PUT", "/flags/late")
