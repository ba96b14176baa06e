"""Django's own tests of task back ends, against `quorate.django.Tasks`."""

import pytest

from tests.upstream.projects import DJANGO_5, DJANGO_6, SUITES

pytestmark = pytest.mark.contract("J4")

ARGUMENTS = (SUITES / "tasks_suite.py", "--ds=tasks_settings")
EXCLUDED = {
    r"::Custom(Backend|Task)TestCase::": "they test back ends that they define themselves",
    r"DummyBackendTestCase::test_refresh_result": "they edit the dummy back end's list of results in place",
    r"DummyBackendTestCase::test_clear$": "only the dummy back end has `clear`",
    r"::test_cannot_(get_result|refresh_result|pass_run_after)$": "they expect features to be missing that ours has",
}
NOT_IN_BACKPORT = {
    r"::test_(un)?pickle_": "django-tasks cannot pickle a task, with any back end",
    r"::test_(run_after_in_decorator|validate_disallowed_async_task)$": "django-tasks words these errors differently",
}


def test_django_6_task_tests_pass():
    DJANGO_6.run(*ARGUMENTS, excluded=EXCLUDED, at_least=70)


def test_they_also_pass_with_the_backport_on_django_5():
    environment = {"DJANGO_6_TESTS": str(DJANGO_6.source / "tests")}
    DJANGO_5.run(*ARGUMENTS, excluded=EXCLUDED | NOT_IN_BACKPORT, at_least=64, environment=environment)
