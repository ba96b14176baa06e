"""`migrate && gunicorn` comes back after a full stop, although `migrate` uses the cache."""

import os
import signal
import subprocess

import pytest

from tests.django_app.servers import GUNICORN
from tests.django_app.shop import SELL, add_shop, production

pytestmark = [pytest.mark.contract("J1"), pytest.mark.extended, pytest.mark.posix]

SETTINGS = """
    DEBUG = False
    CACHES = {"default": {"BACKEND": "quorate.django.Cache", "OPTIONS": {"CALL_TIMEOUT": 5}}}
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks", "OPTIONS": {"WORKERS": 1}}}
    import os; DATABASES["default"]["NAME"] = os.environ["QUORATE_NAME"] + ".sqlite3"
"""
# Like django-cachalot and Wagtail.
MODELS = """
    from django.core.cache import cache
    from django.db.models.signals import post_migrate
    from django.dispatch import receiver
    from django.tasks import task

    @task
    def reindex():
        Path(f"indexed-{os.getpid()}").touch()

    @receiver(post_migrate)
    def invalidate(sender, **_):
        if sender.label == "shop":
            reindex.enqueue()
            cache.delete("query")
"""
URLS = """
    from django.core.cache import cache

    urlpatterns += [
        path("fill", lambda request: HttpResponse(cache.get_or_set("query", "old rows", None))),
        path("query", lambda request: HttpResponse(cache.get("query", "new rows"))),
    ]
"""
ENTRY_POINT = """
    import os, subprocess, sys

    subprocess.run([sys.executable, "manage.py", "migrate", "-v0"], check=True)
    os.execv(sys.executable, sys.orig_argv[:1] + sys.argv[1:])
"""
SHELL = """
    import time
    from pathlib import Path

    from django.core.cache import cache

    print("read", cache.get("query"))
    while not Path("continue").exists():
        time.sleep(0.05)
    cache.set("query", "rows of the shell")
"""
STANDS_IN = "so this command runs member"
NOBODY = 65534


@pytest.fixture(autouse=True)
def shop(project):
    add_shop(project)
    project.configure(SETTINGS)
    project.append("shop/models.py", MODELS)
    project.append("mysite/urls.py", URLS)
    project.append("entry_point.py", ENTRY_POINT)
    project.append("stray.py", SHELL)


def hosts_of(project, count):
    shared = production(project, count)
    return [shared | {"QUORATE_NAME": f"n{n}", "QUORATE_DATA_DIR": f"data{n}"} for n in range(1, count + 1)]


def until_ready(*servers):
    for server in servers:
        server.until(lambda server=server: server.get("/quorate/readyz").status_code == 200, "for readiness")


def serve_and_stop(project, hosts, stop_signal=signal.SIGTERM):
    servers = [project.start(GUNICORN, **host) for host in hosts]
    until_ready(*servers)
    assert servers[0].get("/fill").text == "old rows"
    assert servers[0].get("/sell").text == "1"
    for server in servers:
        os.killpg(server.process.pid, stop_signal)
    for server in servers:
        server.wait()


def deploy(project):
    state = project.folder / "shop/state.py"
    state.write_text(state.read_text().replace("sold: int", "sold: int\n    open: bool").replace("+= 1", "+= 10"))


@pytest.mark.parametrize("stop_signal", [signal.SIGTERM, signal.SIGKILL], ids=["stop", "kill"])
def test_one_host_comes_back_with_a_new_release(project, stop_signal):
    (host,) = hosts_of(project, 1)
    serve_and_stop(project, [host], stop_signal)
    project.append("shop/state.py", "RELEASE = 2")

    server = project.start(f"entry_point.py {GUNICORN}", **host)

    until_ready(server)
    assert (server.get("/query").text, server.get("/sell").text) == ("new rows", "2")
    server.until(lambda: any(project.folder.glob("indexed-*")), "for the task")
    assert "Traceback" not in server.log


def test_three_hosts_come_back_with_a_new_release_although_they_start_far_apart(project):
    hosts = hosts_of(project, 3)
    serve_and_stop(project, hosts)
    deploy(project)

    first = project.start(f"entry_point.py {GUNICORN}", **hosts[0])
    first.until(lambda: STANDS_IN in first.log, "for its command")
    with pytest.raises(subprocess.TimeoutExpired):
        first.process.wait(12)  # longer than any call's usual timeout
    second = project.start(f"entry_point.py {GUNICORN}", **hosts[1])
    until_ready(first, second)
    third = project.start(f"entry_point.py {GUNICORN}", **hosts[2])
    until_ready(third)

    servers = [first, second, third]
    assert [server.get("/query").text for server in servers] == ["new rows"] * 3
    assert [server.get("/sell").text for server in servers] == ["11", "21", "31"]
    assert STANDS_IN not in third.log
    assert not [server.log for server in servers if "Traceback" in server.log]


def test_server_takes_the_member_from_a_shell_with_other_code(project):
    (host,) = hosts_of(project, 1)
    serve_and_stop(project, [host])
    released = (project.folder / "shop/state.py").read_text()
    deploy(project)
    shell = project.start("manage.py shell --no-imports --command 'import stray'", **host)
    shell.until(lambda: "read old rows" in shell.log, "for the shell")
    (project.folder / "shop/state.py").write_text(released)

    server = project.start(GUNICORN, **host)

    until_ready(server)
    assert server.get("/sell").text == "2"
    (project.folder / "continue").touch()
    assert shell.wait() == 0
    assert server.get("/query").text == "rows of the shell"


def test_shell_stands_in_although_the_outage_has_lasted_longer_than_a_call_may(project):
    (host,) = hosts_of(project, 1)
    project.configure("import quorate.django.process; quorate.django.process.RESTART_S = 8")
    server = project.start(GUNICORN, **host)
    until_ready(server)
    shell = project.start("manage.py shell --no-imports --command 'import stray'", **host)
    shell.until(lambda: "read None" in shell.log, "for the shell")

    server.kill()
    with pytest.raises(subprocess.TimeoutExpired):
        shell.process.wait(9)
    assert STANDS_IN not in shell.log

    (project.folder / "continue").touch()
    assert shell.wait() == 0
    assert "schedule" not in shell.log


def test_first_deploy_says_why_it_cannot_start_and_the_remedy_works(project):
    (host,) = hosts_of(project, 1)

    assert "on a first deploy, start the servers before this command" in project.manage("migrate", status=1, **host)
    assert not (project.folder / "data1").exists()

    until_ready(project.start(GUNICORN, **host))
    project.manage("migrate", **host)


def test_command_of_another_user_says_so_and_leaves_no_file(project):
    if os.geteuid():
        pytest.skip("only root can open another user's data")
    (host,) = hosts_of(project, 1)
    serve_and_stop(project, [host])
    directory = project.folder / "data1"
    files = {directory, *directory.rglob("*")}
    for file in files:
        os.chown(file, NOBODY, NOBODY)

    assert f"belongs to user {NOBODY}; run this command as that user" in project.manage("migrate", status=1, **host)

    assert {directory, *directory.rglob("*")} == files
    assert {file.stat().st_uid for file in files} == {NOBODY}


def test_scripts_workers_and_declared_guests_do_not_stand_in(project):
    (host,) = hosts_of(project, 1)
    project.append("script.py", f"import mysite.wsgi; {SELL}")
    serve_and_stop(project, [host])

    assert "has reached no member" in project.python("script.py", status=1, **host)
    assert "has reached no member" in project.manage("quorate_worker", "--burst", status=1, **host)
    assert "has reached no member" in project.shell(SELL, status=1, QUORATE_GUEST="1", **host)
    assert "sold 2" in project.shell(SELL, **host)
