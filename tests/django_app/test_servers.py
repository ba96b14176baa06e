"""Real servers run the member, with no code in `wsgi.py` or `asgi.py`."""

import resource
import signal
import subprocess

import pytest

from tests.django_app.servers import GRACEFUL, GUNICORN, UWSGI
from tests.django_app.shop import SELL, add_shop, has_data, pids, production
from tests.support.waiting import until

pytestmark = pytest.mark.contract("J1")

UVICORN = "-m uvicorn mysite.asgi:application --timeout-worker-healthcheck 60 --port {port}"
RUNSERVER = "manage.py runserver 127.0.0.1:{port}"
UNKNOWN = (
    "-c 'from wsgiref.simple_server import make_server; from mysite.wsgi import application; "
    'make_server("127.0.0.1", {port}, application).serve_forever()\''
)
SERVERS = {
    "gunicorn": f"{GUNICORN} --preload",
    "gunicorn, no preload": f"{GUNICORN} --workers 2",
    "gunicorn, gevent": f"{GUNICORN} --worker-class gevent",
    "gunicorn, gevent and preload": f"{GUNICORN} --worker-class gevent --preload",
    "gunicorn, uvicorn": GUNICORN.replace("wsgi", "asgi") + " --worker-class uvicorn.workers.UvicornWorker",
    "uwsgi": UWSGI,
    "uwsgi, lazy": f"{UWSGI} --lazy-apps --processes 2",
    "uvicorn": UVICORN,
    "uvicorn, workers": f"{UVICORN} --workers 2",
    "uvicorn, reload": f"{UVICORN} --reload",
    "daphne": "-m daphne --port {port} mysite.asgi:application",
    "granian": "-m granian --interface wsgi --port {port} mysite.wsgi:application",
    "hypercorn, asgi": "-m hypercorn --bind 127.0.0.1:{port} mysite.asgi:application",
    "uwsgi, gevent": f"{UWSGI} --gevent 10 --gevent-early-monkey-patch",
    "uwsgi, die-on-term": UWSGI.replace(GRACEFUL, "--die-on-term"),
    "granian, asgi": "-m granian --interface asginl --workers 2 --port {port} mysite.asgi:application",
}

# A job that runs until its process begins to stop in an orderly way.
SLOW_JOB = """
    import time

    from django.core.signals import request_finished

    request_finished.connect(lambda **_: time.sleep(0.5), weak=False)  # so that the signal finds a worker busy

    @mail.worker(concurrency=1)
    def send(job):
        Path("began").touch()
        while member._jobs._runner is None or not member._jobs._runner.is_stopping:
            time.sleep(0.02)
        member.calls.sell()
        Path("finished").touch()

    @member.while_leader
    def order(lead):
        if not Path("began").exists():
            mail.put("order")
"""


@pytest.fixture(autouse=True)
def shop(project):
    add_shop(project)


# CI starts each server in one way.
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.extended) if ", " in name else name for name in SERVERS]
)
def test_server_runs_a_job_before_any_request_and_finishes_it_on_sigterm(project, name):
    project.append("shop/models.py", SLOW_JOB)
    project.configure("DEBUG = False")
    server = project.start(SERVERS[name], **production(project))

    server.until((project.folder / "began").exists, "for the job")
    assert server.get("/sell").text == "1"
    if name not in ("uvicorn", "daphne"):  # which have a single process
        assert server.process.pid not in pids(project, "leads")

    server.process.send_signal(signal.SIGTERM)
    server.wait()
    assert (project.folder / "finished").exists()
    assert "Traceback" not in server.log


@pytest.mark.extended
@pytest.mark.parametrize(
    ("app", "command"),
    [(None, "runserver"), ("daphne", "runserver"), ("django_extensions", "runserver_plus --reloader-type stat")],
)
def test_only_the_reloaders_child_runs_the_member(project, app, command):
    if app:
        project.configure(f"INSTALLED_APPS.insert(0, {app!r}); ASGI_APPLICATION = 'mysite.asgi.application'")
    server = project.start(RUNSERVER.replace("runserver", command))
    first = server.until(lambda: pids(project, "tick"), "for a tick")
    assert server.get("/sell").text == "1"

    def has_reloaded():
        if pids(project, "leads") == first and "reloading" not in server.log:
            project.append("shop/state.py", "# edited")  # again, since the reloader may not be watching yet
        return pids(project, "tick") - first

    server.until(has_reloaded, "for a tick of the next child")
    assert server.get("/sell").text == "2"
    assert server.process.pid not in pids(project, "leads")


def test_dev_shell_shares_the_state_with_and_without_runserver(project):
    assert "sold 1" in project.shell(f"import os; os.chdir('shop'); {SELL}")
    assert not pids(project, "leads")

    server = project.start(f"{RUNSERVER} --noreload")
    assert server.get("/sell").text == "2"
    assert "sold 3" in project.shell(SELL)
    assert until(lambda: pids(project, "leads")) == {server.process.pid}

    subprocess.run(["git", "init", "--quiet"], cwd=project.folder, check=True)
    untracked = subprocess.check_output(["git", "status", "--short"], cwd=project.folder, text=True)
    assert (project.folder / ".quorate-dev").is_dir()
    assert "manage.py" in untracked
    assert "quorate" not in untracked


METRICS = """
    from django.contrib.auth.decorators import login_not_required
    from django.db.transaction import non_atomic_requests

    from quorate.django.views import metrics

    urlpatterns += [path("quorate/metrics", non_atomic_requests(login_not_required(metrics)))]
"""


def test_server_is_live_but_not_ready_while_its_peers_and_its_database_are_down(project):
    project.configure("""
        DEBUG = False
        DATABASES["default"] |= {"NAME": BASE_DIR / "missing/db", "ATOMIC_REQUESTS": True}
        MIDDLEWARE += ["django.contrib.auth.middleware.LoginRequiredMiddleware"]
        import logging; logging.basicConfig()
    """)
    project.append("mysite/urls.py", METRICS)
    variables = production(project, members=3)
    owner = project.start(GUNICORN, **variables)
    assert owner.get("/quorate/livez").status_code == 200
    readiness = owner.get("/quorate/readyz")
    assert readiness.status_code == 503
    assert "no-store" in readiness.headers["Cache-Control"]
    assert "ERROR:django" not in owner.log  # which would be mailed to the admins

    attached = project.start(GUNICORN, **variables)
    for server in (owner, attached):
        until(lambda server=server: 'quorate_raft_term{node="n1"}' in server.get("/quorate/metrics").text)


@pytest.mark.extended
def test_liveness_fails_with_the_disk(project):
    server = project.start(UVICORN, QUORATE_DEV="1")
    until(lambda: server.get("/quorate/readyz").status_code == 200)

    resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (0, 0))
    assert server.get("/sell").status_code == 500
    until(lambda: server.get("/quorate/livez").status_code == 503)


@pytest.mark.parametrize(
    "name",
    [
        "gunicorn",
        *(
            pytest.param(name, marks=pytest.mark.extended)
            for name in ("gunicorn, no preload", "uwsgi", "uvicorn", "daphne", "granian")
        ),
    ],
)
def test_production_server_without_settings_does_not_start_even_with_debug(project, name):
    server = project.start(SERVERS[name])

    assert server.wait() != 0
    assert "each host has a separate state; set QUORATE_DISCOVER" in server.log
    assert "set QUORATE_DEV=1" in server.log
    assert not has_data(project)


@pytest.mark.extended
def test_unknown_server_says_how_to_run_the_member(project):
    variables = production(project)
    unknown = project.start(UNKNOWN, **variables)
    assert unknown.get("/quorate/readyz").status_code == 503
    assert "start it with QUORATE_GUEST=0" in unknown.log

    guest = project.start(GUNICORN, **variables, QUORATE_GUEST="1")
    assert guest.get("/quorate/readyz").status_code == 503
    assert "QUORATE_GUEST" not in guest.log
    assert not has_data(project)

    project.start(UNKNOWN, **variables, QUORATE_GUEST="0")
    until(lambda: guest.get("/quorate/readyz").status_code == 200)
    assert guest.get("/sell").text == "1"


LATER_APP = """
    from django.apps import AppConfig
    from django.conf import settings

    from quorate.django import member

    class ShopConfig(AppConfig):
        name = "shop"

        def ready(self):
            assert not (settings.BASE_DIR / ".quorate-dev").exists()
            member.calls.sell()
"""


@pytest.mark.extended
@pytest.mark.parametrize("name", ["gunicorn", "uvicorn"])
def test_member_starts_before_all_apps_are_ready_only_if_one_calls_it(project, name):
    project.append("shop/apps.py", LATER_APP)

    assert project.start(SERVERS[name], QUORATE_DEV="1").get("/sell").text == "2"


FRAGILE = """
    class Fragile:
        def apply(self, command):
            raise ValueError("card " + command.decode())
"""


def test_probes_do_not_quote_the_exception_of_a_machine(project):
    project.append("shop/state.py", FRAGILE)
    project.configure('QUORATE["MACHINE"] = "shop.state.Fragile"')
    project.append("mysite/urls.py", 'urlpatterns += [path("pay", lambda request: member.propose(b"4242", 60))]')
    server = project.start(GUNICORN, QUORATE_DEV="1")

    server.get("/pay")

    server.until(lambda: server.get("/quorate/livez").status_code == 503, "for the failure")
    server.until(lambda: "card 4242" in server.log, "for the log to have the cause")
    for probe in ("livez", "readyz"):
        assert server.get(f"/quorate/{probe}").text == "the member has failed; see its log\n"
