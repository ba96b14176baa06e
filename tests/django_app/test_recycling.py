"""A web worker that has had its share of requests serves on until its task has ended, and is then replaced."""

import os
import time

import pytest

from quorate.member.recycling import POLL_S
from tests.django_app.busy_site import GUNICORN, GUNICORN_ASGI, UVICORN, UWSGI, serve
from tests.django_app.shop import pids

pytestmark = pytest.mark.contract("Q7")

LIMIT = 5
SERVERS = {
    "gunicorn": f"{GUNICORN} --max-requests {LIMIT}",
    "gunicorn, threads": f"{GUNICORN} --max-requests {LIMIT} --threads 2 --preload",
    "gunicorn, gevent": f"{GUNICORN} --max-requests {LIMIT} --worker-class gevent",
    "gunicorn, asgi": f"{GUNICORN_ASGI} --max-requests {LIMIT} --worker-class asgi",
    "gunicorn, uvicorn": f"{GUNICORN_ASGI} --max-requests {LIMIT} --worker-class uvicorn.workers.UvicornWorker",
    "uwsgi": f"{UWSGI} --max-requests {LIMIT} --min-worker-lifetime 1",
    "uwsgi, threads": f"{UWSGI} --max-requests {LIMIT} --min-worker-lifetime 1 --threads 2 --lazy-apps",
    "uvicorn": f"{UVICORN} --limit-max-requests {LIMIT}",
}
SCHEDULE = """
    from quorate.django import member
    from shop.tasks import hold

    @member.every(seconds=1, grace=0)
    def export(tick):
        hold.call()
"""


def exceed_limit(server, pid):
    for _ in range(4 * LIMIT):
        assert int(server.get("/pid").text) == pid
        time.sleep(0.08)  # Uvicorn and uWSGI also go by the clock


def has_exited(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    return False


@pytest.mark.parametrize(
    "name", [name if name == "gunicorn" else pytest.param(name, marks=pytest.mark.extended) for name in SERVERS]
)
def test_worker_is_recycled_after_its_task_and_serves_until_then(project, name):
    server = serve(project, SERVERS[name])
    server.get("/enqueue/hold?arguments=[]")
    (busy,) = server.until(lambda: pids(project, "began"), "for the task")

    exceed_limit(server, busy)
    (project.folder / "release").touch()

    if name == "uvicorn":  # which has a single process
        assert server.wait() == 0
    else:
        server.until(lambda: has_exited(busy), "for its exit, which needs no further request")
        assert int(server.get("/pid").text) != busy
    assert pids(project, "began") == pids(project, "ended") == {busy}
    assert "Traceback" not in server.log


@pytest.mark.extended
def test_worker_without_tasks_is_recycled_after_its_tick(project):
    project.append("shop/schedules.py", SCHEDULE)
    server = serve(project, SERVERS["gunicorn"], workers=0)
    (busy,) = server.until(lambda: pids(project, "began"), "for the tick")
    time.sleep(10 * POLL_S)  # a process without pools lifts its limit only once it has seen a tick

    exceed_limit(server, busy)
    (project.folder / "release").touch()

    server.until(lambda: has_exited(busy), "for its exit")
    assert busy in pids(project, "ended")
