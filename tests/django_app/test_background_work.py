"""A server that reports ready does its background work."""

import pytest

from tests.django_app.servers import GUNICORN, UWSGI
from tests.django_app.shop import production

pytestmark = [pytest.mark.contract("J1"), pytest.mark.extended, pytest.mark.posix]

SETTINGS = """
    DEBUG = False
    ALLOWED_HOSTS = ["127.0.0.1"]
    INSTALLED_APPS += ["quorate.django"]
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks", "OPTIONS": {"WORKERS": 1}}}
"""
SCHEDULES = """
    from pathlib import Path

    from django.tasks import task

    from quorate.django import member

    @task
    def send_mail():
        Path("sent").touch()

    @member.every(seconds=1)
    def remind(tick):
        send_mail.enqueue()
"""
URLS = """
    from django.urls import include

    urlpatterns += [path("quorate/", include("quorate.django.urls"))]
"""
WORKERS = """
    import os

    from gunicorn.workers.sync import SyncWorker

    class LoadsByItself(SyncWorker):
        def load_wsgi(self):
            self.wsgi = self.app.wsgi()

    class StartsByItself(LoadsByItself):
        def init_process(self):
            self.PIPE = os.pipe()
            self.wait_fds = self.sockets
            self.load_wsgi()
            self.run()
"""
# Django's own threads and the member's are unaffected.
NO_THREADS = """
    import threading, traceback

    def start(thread, start=threading.Thread.start):
        if any(frame.name == "start_workers" for frame in traceback.extract_stack()):
            raise RuntimeError("can't start new thread")
        start(thread)

    threading.Thread.start = start
"""


@pytest.fixture(autouse=True)
def site(project):
    project.configure(SETTINGS)
    project.append("shop/schedules.py", SCHEDULES)
    project.append("mysite/urls.py", URLS)
    project.append("workers.py", WORKERS)


def assert_works(project, server):
    server.until((project.folder / "sent").exists, "for the task of a tick")
    server.until(lambda: server.get("/quorate/readyz").status_code == 200, "for readiness")


@pytest.mark.parametrize(("module", "worker"), [("asgi", "asgi"), ("wsgi", "workers.LoadsByItself")])
def test_preloaded_worker_of_any_class_runs_tasks_and_schedules(project, module, worker):
    command = f"{GUNICORN.replace('wsgi', module)} --preload --worker-class {worker}"

    assert_works(project, project.start(command, **production(project)))


def test_project_with_dynaconf_runs_tasks_and_schedules(project):
    variables = production(project)
    project.configure(f"QUORATE = {{'PEERS': {variables.pop('QUORATE_PEERS').split(',')}}}")
    project.configure("import dynaconf; settings = dynaconf.DjangoDynaconf(__name__)")

    assert_works(project, project.start(GUNICORN, **variables))


def test_worker_that_has_skipped_the_start_is_not_ready_and_the_remedy_works(project):
    command = f"{GUNICORN} --preload --worker-class workers.StartsByItself"
    variables = production(project)
    server = project.start(command, **variables)

    server.until(lambda: "super().init_process()" in server.get("/quorate/readyz").text, "for the reason")
    assert server.get("/quorate/readyz").status_code == 503

    server.kill()
    project.append(
        "workers.py", "StartsByItself.init_process = lambda self: super(StartsByItself, self).init_process()"
    )
    assert_works(project, project.start(command, **variables))


def test_worker_whose_threads_could_not_start_is_not_ready(project):
    project.configure(NO_THREADS)
    server = project.start(UWSGI, **production(project))  # it keeps a worker whose start has raised

    server.until(lambda: "workers could not start" in server.get("/quorate/readyz").text, "for the reason")
    response = server.get("/quorate/readyz")
    assert (response.status_code, "thread" in response.text) == (503, False)  # the public sees no exception
    server.until(lambda: "can't start new thread" in server.log, "for the cause")


def test_back_end_with_workers_that_cannot_be_imported_stops_the_start(project):
    project.configure('TASKS["mail"] = {"BACKEND": "quorate.django.Task", "OPTIONS": {"WORKERS": 1}}')
    server = project.start(GUNICORN, **production(project))

    assert server.wait() != 0
    assert "quorate.django.Task" in server.log
