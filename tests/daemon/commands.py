"""Runs commands and daemons that must succeed."""

from tests.support.daemons import quorate
from tests.support.waiting import until


def run(*arguments):
    process = quorate(*arguments, stdout=-1, stderr=-1)
    until(lambda: process.poll() is not None)
    out, errors = process.communicate()
    assert process.returncode == 0, out + errors


def served(daemons):
    for daemon in daemons:
        daemon.start()
    for daemon in daemons:
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)
