"""The supervisor's deadline, without a cluster."""

import signal

import pytest

from quorate.cli.commands.jobs import run_job
from quorate.client.store.lease_keepalive import now_s
from quorate.system.jobs import Job
from quorate.system.signals import Signals

pytestmark = pytest.mark.contract("G1")


def test_command_does_not_start_once_it_is_due_to_be_terminated(tmp_path):
    deadline_s = now_s() + 600

    job = Job(["touch", tmp_path / "ran"], {}, Signals(), deadline=lambda: deadline_s, grace_s=600)
    outcome = run_job(job, as_json=False)

    assert (outcome.returncode, outcome.missed_deadline) == (-signal.SIGKILL, True)  # a started one gets SIGTERM
    assert not (tmp_path / "ran").exists()


def test_new_deadline_replaces_the_old_one_and_cuts_the_grace_period_short(tmp_path):
    ready = tmp_path / "ready"
    command = ["sh", "-c", "trap '' TERM; touch $0; exec sleep 60", ready]
    far_s = now_s() + 6000

    job = Job(command, {}, Signals(), deadline=lambda: 1.0 if ready.exists() else far_s, grace_s=600)
    outcome = run_job(job, as_json=False)

    assert (outcome.returncode, outcome.missed_deadline) == (-signal.SIGKILL, True)
