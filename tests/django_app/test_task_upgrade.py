"""Tasks in a rolling deploy from the previous release."""

import secrets
import shutil
from pathlib import Path

import pytest

from tests.django_app.shop import production
from tests.upgrade.releases import PREVIOUS, extract

pytestmark = [pytest.mark.extended, pytest.mark.contract("J4")]

SETTINGS = """
    INSTALLED_APPS += ["quorate.django"]
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}
"""

ENQUEUE = """
    from django.db import transaction
    from shop.tasks import echo

    print("id", echo.enqueue("plain").id)
    with transaction.atomic():
        print("id", echo.enqueue("atomic").id)
"""


@pytest.mark.parametrize("worker", ["previous", "this"])
def test_either_release_runs_the_tasks_of_both(project, tmp_path, worker):
    shutil.copytree(Path(__file__).with_name("tasks_app"), project.folder / "shop", dirs_exist_ok=True)
    project.configure(SETTINGS)
    this = production(project) | {"QUORATE_SECRET": secrets.token_hex(32)}
    previous = this | {"PYTHONPATH": str(extract(PREVIOUS, tmp_path / "previous"))}
    assert str(tmp_path / "previous") in project.shell("import quorate; print(quorate.__file__)", **previous)
    project.start("manage.py runserver --noreload 127.0.0.1:{port}", **previous).get("/")

    def enqueue(release):
        lines = project.shell(ENQUEUE, **release).splitlines()
        return [line.removeprefix("id ") for line in lines if line.startswith("id ")]

    def return_values(ids, release):
        code = f"from shop.tasks import echo; print([echo.get_result(id).return_value for id in {ids}])"
        return project.shell(code, **release)

    old_ids, new_ids = enqueue(previous), enqueue(this)
    project.manage("quorate_worker", "--burst", **{"previous": previous, "this": this}[worker])

    assert "['plain', 'atomic', 'plain', 'atomic']" in return_values(old_ids + new_ids, this)
    assert "['plain', 'atomic', 'plain']" in return_values(old_ids + new_ids[:1], previous)
