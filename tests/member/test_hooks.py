"""`before_job`, `after_job` and Django's connections, around real jobs and ticks. The stories are in `hooked.py`."""

import sys

from tests.support.daemons import CHECKOUT, CLEAN_ENV
from tests.support.timeouts import run


def log_of(story, folder):
    command = [sys.executable, "-m", "tests.member.hooked", story]
    ran = run(command, 60, {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}, folder)
    assert ran.returncode == 0, ran.stderr
    return ran.stderr


def test_hooks_run_around_every_job_and_tick(tmp_path):
    log = log_of("hooks", tmp_path)

    assert "the after_job hook <lambda> raised ValueError: fail in after" in log
    assert "never awaited" not in log
    assert "Django" not in log


def test_django_connections_are_renewed(tmp_path):
    assert "Traceback" not in log_of("with_django", tmp_path)
