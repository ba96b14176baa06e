"""`manage.py quorate_queue`, with nothing but what the site itself has."""

import json
import re

import pytest

from tests.django_app.shop import production

pytestmark = [pytest.mark.extended, pytest.mark.contract("J4")]

QUEUE = "tasks.default.default"
SETTINGS = """
    INSTALLED_APPS += ["quorate.django"]
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}
"""
TASKS = """
    from pathlib import Path

    from django.tasks import task

    @task
    def charge(order):
        if not Path("fixed").exists():
            raise ValueError("card declined")
        print("charged", order)
"""
FAIL_THREE = """
    from django.core.management import call_command
    from shop.tasks import charge

    for order in range(3):
        charge.enqueue(order=order)
    call_command("quorate_worker", "--burst")
"""


@pytest.fixture(autouse=True)
def with_tasks(project):
    project.configure(SETTINGS)
    project.append("shop/tasks.py", TASKS)


def ask(project, *arguments, **variables):
    """Return the JSON object that the command prints before any log line."""
    return json.loads(project.manage("quorate_queue", *arguments, "--json", **variables).splitlines()[0])


def test_failed_tasks_are_shown_and_run_again_in_dev_mode(project):
    project.shell(FAIL_THREE)

    shown = project.manage("quorate_queue", "show", QUEUE)
    assert "value: shop.tasks.charge(order=0)\n    shop.tasks.charge raised ValueError: card declined\n" in shown

    project.append("fixed", "")
    assert ask(project, "requeue", QUEUE, "--all")["requeued"] == 3
    assert "charged 0\ncharged 1\ncharged 2\n" in project.manage("quorate_worker", "--burst")


@pytest.mark.parametrize("block", ["if True", "with transaction.atomic()"])
def test_failed_task_is_run_again_by_the_id_of_its_result(project, block):
    code = f"from django.db import transaction\nfrom shop.tasks import charge\n{block}: print(charge.enqueue(7).id)"
    (id,) = re.findall(r"\w{40}default", project.shell(code))
    project.manage("quorate_worker", "--burst")
    project.append("fixed", "")

    assert ask(project, "requeue", QUEUE, id)["requeued"] == 1
    assert "charged 7" in project.manage("quorate_worker", "--burst")


def test_server_needs_no_client_port(project):
    variables = production(project)
    server = project.start("manage.py runserver --noreload 127.0.0.1:{port}", **variables)
    server.get("/")
    project.shell(FAIL_THREE, **variables)
    first, second, _ = ask(project, "show", QUEUE, **variables)["dead_letters"]

    project.append("fixed", "")
    assert ask(project, "discard", QUEUE, first["id"], **variables)["discarded"] == 1
    assert ask(project, "requeue", QUEUE, second["id"], **variables)["requeued"] == 1

    counts = {"name": QUEUE, "ready": 1, "delayed": 0, "running": 0, "dead": 1}
    assert ask(project, "list", **variables)["queues"] == [counts]
    assert project.manage("quorate_worker", "--burst", **variables).startswith("charged 1\n")


@pytest.mark.parametrize(
    ("arguments", "status", "message"),
    [
        ("show tasks.default", 1, "there is no queue tasks.default"),
        ("requeue tasks.default.default", 2, "ID --all is required"),
        ("show a/b", 2, "without a slash"),
        ("show mail --limit -1", 2, "invalid count value"),
    ],
)
def test_mistakes_are_explained(project, arguments, status, message):
    output = project.manage("quorate_queue", *arguments.split(), status=status)

    assert message in output
    assert "Traceback" not in output


def test_missing_cluster_is_explained(project):
    assert "Traceback" not in project.manage("quorate_queue", "list", status=3, **production(project))

    project.configure("DEBUG = False")
    assert "QUORATE_DISCOVER" in project.manage("quorate_queue", "list", status=2)
