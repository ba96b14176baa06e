"""Tasks as libraries such as Wagtail use them: inside transactions, and through the backport."""

import shutil
from pathlib import Path

import pytest

pytestmark = pytest.mark.contract("J4")

SETTINGS = """
    INSTALLED_APPS += ["quorate.django"]
    DATABASES["other"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": BASE_DIR / "other.sqlite3"}
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}
"""

WITH_FIXTURES = """
    import pytest
    from django.db import transaction

    from shop import tasks
    from shop.commit_cases import queued

    @pytest.mark.django_db
    def test_only_the_blocks_of_the_code_count():
        tasks.echo.enqueue(1)
        with transaction.atomic():
            tasks.echo.enqueue(2)
            assert queued() == 1
        assert queued() == 2
"""


@pytest.fixture(autouse=True)
def with_tasks(project):
    shutil.copytree(Path(__file__).with_name("tasks_app"), project.folder / "shop", dirs_exist_ok=True)
    project.configure(SETTINGS)


def test_task_waits_for_its_transaction_and_the_backport_works(project):
    assert "Ran 32 tests" in project.manage("test", "shop.commit_cases", "shop.backport_cases")


@pytest.mark.extended
def test_atomic_blocks_of_pytest_django_do_not_count(project):
    project.append("test_fixtures.py", WITH_FIXTURES)
    assert "1 passed" in project.python("-m", "pytest", "test_fixtures.py")
