"""A machine's module may first be imported while freezegun is active, as in a test of a Django project."""

import pytest

from tests.member.programs import run_program

PROGRAM = """
import datetime
import logging

import freezegun

logging.disable()
with freezegun.freeze_time("2020-01-01"):
    from quorate import CommandFailed, Machine, Member, command

    class Diary(Machine):
        @command
        def year(self) -> int:
            return datetime.datetime.now().year

with Member(Diary, dev=True, data_dir="data") as member:
    try:
        member.calls.year(timeout=60)
    except CommandFailed as error:
        print(error)
"""


@pytest.mark.system
def test_guard_watches_the_real_classes(tmp_path):
    assert "calls datetime.now" in run_program(tmp_path, PROGRAM)
