"""A server shortens Python's switch interval in the process that runs the member."""

import os
import signal

import pytest

from quorate.django.project_member import OWNER_SWITCH_INTERVAL_US
from tests.django_app.servers import GUNICORN
from tests.django_app.shop import add_shop, production

pytestmark = [pytest.mark.contract("J1"), pytest.mark.posix]

PYTHONS_US = 5000
URLS = """
    import os, sys
    from django.http import JsonResponse

    def interval(request):
        member.calls.sell()
        is_owner = member._lifecycle.process.owner is not None
        return JsonResponse({"pid": os.getpid(), "is_owner": is_owner, "us": round(1e6 * sys.getswitchinterval())})

    urlpatterns += [path("interval", interval)]
"""


@pytest.fixture(autouse=True)
def shop(project):
    add_shop(project)
    project.append("mysite/urls.py", URLS)


def find_worker(server, **wanted):
    def ask():
        worker = server.get("/interval").json()
        return wanted.items() <= worker.items() and worker

    return server.until(ask, f"for a worker with {wanted}")


def test_only_the_owner_has_a_short_interval_also_after_a_takeover(project):
    server = project.start(f"{GUNICORN} --workers 2", **production(project))
    owner, attached = find_worker(server, is_owner=True), find_worker(server, is_owner=False)
    assert (owner["us"], attached["us"]) == (OWNER_SWITCH_INTERVAL_US, PYTHONS_US)

    os.kill(owner["pid"], signal.SIGKILL)

    assert find_worker(server, is_owner=True)["us"] == OWNER_SWITCH_INTERVAL_US


@pytest.mark.parametrize(
    ("choice", "interval_us"),
    [("import sys; sys.setswitchinterval(0.002)", 2000), (f'QUORATE["SWITCH_INTERVAL_US"] = {PYTHONS_US}', PYTHONS_US)],
    ids=["by a call", "by the setting"],
)
def test_interval_that_the_project_has_chosen_stays(project, choice, interval_us):
    project.configure(choice)
    server = project.start(f"{GUNICORN} --workers 2", **production(project))

    os.kill(find_worker(server, is_owner=True)["pid"], signal.SIGKILL)

    assert find_worker(server, is_owner=True)["us"] == interval_us


def test_command_that_runs_the_member_keeps_the_interval(project):
    code = "import sys; from quorate.django import member; member.calls.sell(); print('is', sys.getswitchinterval())"

    assert "is 0.005" in project.shell(code)
