"""A plain `pytest` imports a service whose member takes its settings from production's environment."""

import sys

import pytest

from tests.support.daemons import CHECKOUT, CLEAN_ENV
from tests.support.timeouts import run

pytestmark = [pytest.mark.system, pytest.mark.contract("H2")]

SERVICE = """
from quorate import Member

member = Member(data_dir="data")
"""

CONFTEST = """
import service

service.member.start()
service.member.put("on import", "written", timeout=60)
"""

TESTS = """
import subprocess
import sys

import pytest

from quorate import InvalidConfig, Member

other = Member()
other.start()  # and runs until the process exits


def test_members_that_start_on_import_have_separate_states():
    from service import member

    assert (member.get("on import", 60), other.get("on import", 60)) == (b"written", None)


def test_fixture_empties_the_state(quorate_member):
    from service import member

    assert quorate_member(member).get("on import", 60) is None


@pytest.fixture(scope="module")
def created():
    return Member()


def test_member_of_a_factory(created, quorate_member):
    quorate_member(created).start()


def test_other_members_need_their_settings():
    with pytest.raises(InvalidConfig, match="dev mode"):
        Member()
    assert "dev mode" in subprocess.run([sys.executable, "service.py"], capture_output=True, text=True).stderr
"""


def test_member_without_settings_gets_a_temporary_state_only_under_pytest(tmp_path):
    for name, text in {"service.py": SERVICE, "conftest.py": CONFTEST, "test_service.py": TESTS}.items():
        (tmp_path / name).write_text(text)
    temporary = tmp_path / "tmp"
    temporary.mkdir()
    environment = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT), "TMPDIR": str(temporary)}

    done = run([sys.executable, "-m", "pytest"], 120, environment, tmp_path)

    assert "4 passed" in done.stdout, done.stdout
    assert (done.returncode, done.stderr) == (0, "")
    assert not [*tmp_path.glob("data"), *tmp_path.glob(".quorate*"), *temporary.glob("quorate*")]
