"""A task in a web process can start child processes, and terminate them."""

import json
from urllib.parse import urlencode

import pytest

from tests.django_app.busy_site import GUNICORN, GUNICORN_ASGI, UVICORN, UWSGI, serve

pytestmark = [pytest.mark.contract("H15"), pytest.mark.extended]

SERVERS = {
    "gunicorn": GUNICORN,
    "gunicorn, asgi": f"{GUNICORN_ASGI} --worker-class asgi",
    "uwsgi": UWSGI,
    "uvicorn": f"{UVICORN} --workers 2",
    "daphne": "-m daphne --port {port} mysite.asgi:application",
    "granian": "-m granian --interface wsgi --port {port} mysite.wsgi:application",
    "hypercorn": "-m hypercorn --bind 127.0.0.1:{port} mysite.asgi:application",
}


def run_task(server, name, *arguments):
    id = server.get(f"/enqueue/{name}?{urlencode({'arguments': json.dumps(arguments)})}").text
    return server.until(lambda: server.get(f"/result?{urlencode({'id': id})}").json(), f"for {name}{arguments}")


@pytest.mark.parametrize("name", SERVERS)
def test_pools_work_in_a_task(project, name):
    server = serve(project, SERVERS[name])

    for method in ("forkserver", "spawn", "fork"):
        assert run_task(server, "use_pool", method) == 3
        assert run_task(server, "use_executor", method) == 3
    assert run_task(server, "use_pool", "fork", 1) == 3  # a thread of the pool forks the later children
