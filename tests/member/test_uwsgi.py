"""A member that is started on import, under the real uWSGI."""

import json
import os
import signal
import subprocess
import sys
import urllib.request
from contextlib import contextmanager, suppress

import pytest

from tests.member.workers import TALLY
from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("H9")

APP = """
import json, os, pathlib
from quorate import *
{machine}
member = Member(Tally, name="web", peers="web=127.0.0.1:{port}", data_dir="data", election_timeout_ms=400)
member.start()

@member.on_change(Tally.total)
def note(total):
    pathlib.Path(f"saw-{{total}}-{{os.getpid()}}").touch()

@member.while_leader
def job(lead):
    pathlib.Path("job").touch()

try:
    early = member.calls.total()
except MemberNotStarted as error:
    early = str(error)
threads = len(os.listdir("/proc/self/task"))
{ending}

def application(environ, start_response):
    start_response("200 OK", [])
    return [json.dumps([member.calls.add(), member.local.total(), early, threads]).encode()]
"""
OWN_HOOK = "import uwsgi; uwsgi.post_fork_hook = lambda: pathlib.Path(f'hook-{member!r}').touch()"


@contextmanager
def uwsgi(folder, *options, ending=""):
    """Run two workers; yield the server, and a function that makes a request."""
    peer_port, port = free_ports(2)
    (folder / "app.py").write_text(APP.format(machine=TALLY, port=peer_port, ending=ending))
    line = [sys.executable, "-c", "import pyuwsgi; pyuwsgi.run()", "--processes", "2", "--need-app", *options]
    line += ["--http-socket", f"127.0.0.1:{port}", "--wsgi-file", "app.py", "--binary-path", sys.executable]

    def request():
        with urllib.request.urlopen(f"http://127.0.0.1:{port}", timeout=T) as response:
            return json.load(response)

    env = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}
    with subprocess.Popen(line, cwd=folder, env=env, stdin=subprocess.DEVNULL, start_new_session=True) as server:
        try:
            yield server, request
        finally:
            with suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)


def seen_by(folder, total, processes):
    until(lambda: len(list(folder.glob(f"saw-{total}-*"))) == processes, lambda: sorted(os.listdir(folder)))


@pytest.mark.parametrize("options", ["--master", "--master --lazy-apps", "--threads 2"])
def test_each_worker_starts_the_member_without_waiting_for_a_request(tmp_path, options):
    with uwsgi(tmp_path, *options.split()) as (_, request):
        seen_by(tmp_path, total=0, processes=2)
        until((tmp_path / "job").exists)
        written, local, early, threads = request()
        seen_by(tmp_path, total=1, processes=2)

    assert (written, local) == (1, 1)
    if "--lazy-apps" not in options:
        assert threads == 1
        assert "cannot be used before they are forked" in early


def test_application_may_replace_the_hook_and_a_reload_keeps_the_state(tmp_path):
    with uwsgi(tmp_path, "--master", ending=OWN_HOOK) as (server, request):
        until((tmp_path / "hook-Member(web, ready)").exists)
        assert request()[0] == 1
        seen_by(tmp_path, total=1, processes=2)
        server.send_signal(signal.SIGHUP)
        seen_by(tmp_path, total=1, processes=4)

        assert request()[0] == 2
