"""Tasks and schedules in a real project. `tasks_app/tests.py` has the cases that need only one process."""

import os
import shutil
import signal
from pathlib import Path

import pytest

from tests.django_app.shop import pids, production

pytestmark = pytest.mark.contract("J4")

SETTINGS = """
    INSTALLED_APPS += ["quorate.django"]
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}
"""

URLS = """
    from django.http import HttpResponse, JsonResponse
    from django.tasks import default_task_backend

    from shop import tasks

    def show(request, id):
        result = default_task_backend.get_result(id)
        return JsonResponse([result.status, result.attempts, result._return_value], safe=False)

    urlpatterns += [
        path("enqueue/<name>", lambda request, name: HttpResponse(getattr(tasks, name).enqueue().id)),
        path("result/<slug:id>", show),
    ]
"""

SCHEDULES = """
    import os
    from pathlib import Path

    from quorate.django import member

    @member.every(seconds=1)
    def mark(tick):
        Path(f"tick-{os.getpid()}").touch()
"""

MIGRATION = """
    from django.db import migrations

    from shop.tasks import echo

    class Migration(migrations.Migration):
        operations = [migrations.RunPython(lambda *_: print(f"<{echo.enqueue(7).id}>"))]
"""

RUNSERVER = "manage.py runserver --noreload 127.0.0.1:{port}"
GUNICORN = "-m gunicorn --timeout 600 --graceful-timeout 600 --bind 127.0.0.1:{port} mysite.wsgi"
WORKER = "manage.py quorate_worker"


@pytest.fixture(autouse=True)
def with_tasks(project):
    shutil.copytree(Path(__file__).with_name("tasks_app"), project.folder / "shop", dirs_exist_ok=True)
    project.configure(SETTINGS)
    project.append("mysite/urls.py", URLS)


def outcome(server, id):
    """Wait for a task to finish, and return its status, attempts and return value."""

    def finished():
        response = server.get(f"/result/{id}")
        return response.is_success and response.json()[0] in ("SUCCESSFUL", "FAILED") and response.json()

    return server.until(finished, "for the task to finish")


def wait_for_attempt(project, process, number):
    process.until((project.folder / f"attempt-{number}").exists, f"for attempt {number}")


def test_tests_of_the_project_pass(project):
    assert "Ran 25 tests" in project.manage("test")


def test_development_server_runs_schedules_and_the_task_of_a_migration(project):
    project.append("shop/schedules.py", SCHEDULES)
    project.append("shop/migrations/__init__.py", "")
    project.append("shop/migrations/0001_initial.py", MIGRATION)
    id = project.manage("migrate", "shop").partition("<")[2].partition(">")[0]

    server = project.start(RUNSERVER)

    assert outcome(server, id) == ["SUCCESSFUL", 1, 7]
    assert server.until(lambda: pids(project, "tick"), "for a tick") == {server.process.pid}


@pytest.mark.windows
def test_ctrl_c_lets_the_worker_finish_its_task(project):
    variables = production(project)
    server = project.start(RUNSERVER, **variables)
    id = server.get("/enqueue/hold_after_ctrl_c").text

    worker = project.start(WORKER, **variables)
    worker.until(lambda: "stopping once" in worker.log, "for the stop to begin")
    project.append("release-1", "")

    assert worker.wait() == 0
    assert outcome(server, id) == ["SUCCESSFUL", 1, worker.process.pid]


@pytest.mark.posix
def test_task_of_a_killed_worker_is_finished_by_one_that_is_stopping(project):
    variables = production(project)
    server = project.start(RUNSERVER, **variables)
    id = server.get("/enqueue/hold").text
    killed = project.start(WORKER, **variables)
    wait_for_attempt(project, killed, 1)
    assert server.get(f"/result/{id}").json() == ["RUNNING", 1, None]

    killed.kill()
    worker = project.start(WORKER, **variables)
    wait_for_attempt(project, worker, 2)
    worker.process.terminate()
    worker.until(lambda: "stopping once" in worker.log, "for the stop to begin")
    project.append("release-2", "")

    assert worker.wait() == 0
    assert outcome(server, id) == ["SUCCESSFUL", 2, worker.process.pid]


@pytest.mark.posix
@pytest.mark.contract("Q5")
def test_task_whose_child_is_killed_by_the_stop_runs_again(project):
    variables = production(project)
    server = project.start(RUNSERVER, **variables)
    id = server.get("/enqueue/convert").text
    worker = project.start(WORKER, **variables)
    wait_for_attempt(project, worker, 1)

    os.killpg(worker.process.pid, signal.SIGTERM)
    assert worker.wait() == 0
    project.manage("quorate_worker", "--burst", **variables)

    assert outcome(server, id)[:2] == ["SUCCESSFUL", 2]


@pytest.mark.posix
def test_deploy_neither_fails_nor_waits_for_async_tasks_in_a_web_process(project):
    project.configure('TASKS["default"]["OPTIONS"] = {"WORKERS": 2, "GRACE": 1}')
    server = project.start(GUNICORN, **production(project))
    ids = [server.get(f"/enqueue/{name}").text for name in ("use_executor", "sleep")]
    wait_for_attempt(project, server, 1)
    server.until((project.folder / "sleep-1").exists, "for the other task")

    server.process.send_signal(signal.SIGHUP)

    assert [outcome(server, id)[0] for id in ids] == ["SUCCESSFUL", "SUCCESSFUL"]
    server.process.terminate()
    assert server.wait() == 0


def test_check_loads_no_member(project):
    code = "import sys; from django.core import checks; import shop.tasks; checks.run_checks(); print(*sys.modules)"
    assert not {"gevent", "zmq"} & set(project.shell(code).split())
