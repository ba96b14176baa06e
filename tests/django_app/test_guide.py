"""The code of docs/django.md, in a new project. A Python block's first line names the file that it extends."""

import pytest

from tests.docs.pages import CHECKOUT, blocks, missing, run
from tests.support.waiting import until

BLOCKS = blocks((CHECKOUT / "docs/django.md").read_text(encoding="utf-8"))
SET_UP, *LATER = [block for block in BLOCKS if block.language == "python"]
TERMINAL = [block for block in BLOCKS if block.language in ("sh", "text")]

URLS = """
    from uuid import uuid4

    from django.http import HttpResponse
    from django.views.decorators.cache import cache_page

    from shop.tasks import add

    def result(request, id):
        found = add.get_result(id)
        return HttpResponse(found.return_value if found.is_finished else "")

    urlpatterns += [
        path("cached", cache_page(3600)(lambda request: HttpResponse(uuid4().hex))),
        path("add", lambda request: HttpResponse(add.enqueue(1, 2).id)),
        path("result/<path:id>", result),
    ]
"""

# Calls what the guide only defines, and what its table offers in place of Celery's calls.
MORE_TESTS = """
    from datetime import date, timedelta
    from types import SimpleNamespace
    from uuid import uuid4

    from django.contrib.auth.models import AnonymousUser
    from django.core.cache import cache, caches
    from django.core.management import call_command
    from django.test import RequestFactory, TestCase
    from django.utils import timezone

    from quorate import Queue
    from quorate.django import member
    from shop import banner, reports, schedules, stock, tasks, views

    class Tests(TestCase):
        def test_clearing_the_cache_keeps_the_sessions(self):
            session = self.client.session
            cache.clear()
            caches["pages"].clear()
            assert session.exists(session.session_key)

        def test_budget(self):
            call_command("grow_cache")
            assert member.usage().eviction_budget == 256 * 2**20

        def test_banner(self):
            assert banner.banner() == ""
            schedules.refresh_banner(tick=None)
            assert banner.banner() == "Tea is on sale"

        def test_lock(self):
            acquired = []
            stock.import_stock(lambda: acquired.append(stock.import_stock_unless_busy(list)))
            acquired.append(stock.import_stock_unless_busy(list))
            assert acquired == [False, True]

        def test_reports_are_enqueued(self):
            queue = Queue(member, "tasks.default.default")
            with self.captureOnCommitCallbacks(execute=True):  # the guide of 0.4.0 enqueues in `on_commit`
                reports.close_day(date.today())
            schedules.morning_report(SimpleNamespace(at=timezone.now()))
            assert queue.length() == 2

        def test_task_options(self):
            later = tasks.add.using(run_after=timezone.now() + timedelta(hours=1)).enqueue(1, 2)
            urgent = tasks.send_report.using(priority=10, queue_name="mail").enqueue("Monday")
            call_command("quorate_worker", "--burst")
            assert tasks.add.get_result(later.id).status == "READY"
            assert tasks.send_report.get_result(urgent.id).status == "SUCCESSFUL"
            for value in (date.today(), uuid4()):
                self.assertRaises(TypeError, tasks.send_report.enqueue, value)

        def test_rate_limit(self):
            request = RequestFactory().get("/")
            request.user = AnonymousUser()
            assert [views.export(request).status_code for _ in range(3)] == [200, 200, 429]
"""

HOOK = """
    from django.http import HttpResponse
    from django.views.decorators.csrf import csrf_exempt

    urlpatterns += [path("hook", csrf_exempt(lambda request: HttpResponse()))]
"""


def follow(project, *steps):
    for block in steps:
        name, _, code = block.text.removeprefix("# ").partition("\n")
        assert name.endswith(".py"), f"the block at line {block.line} names no file"
        project.append(name, code)


@pytest.mark.contract("J1")
def test_three_lines_give_a_new_project_a_cached_view_and_a_finished_task(project):
    follow(project, SET_UP, next(block for block in LATER if block.text.startswith("# shop/tasks.py")))
    project.append("mysite/urls.py", URLS)
    assert "".join(path.read_text() for path in project.folder.rglob("*.py")).lower().count("quorate") == 3

    server = project.start("manage.py runserver 127.0.0.1:{port}")

    assert server.get("/cached").raise_for_status().text == server.get("/cached").text
    id = server.get("/add").raise_for_status().text
    assert until(lambda: server.get(f"/result/{id}").text) == "3"
    assert "System check identified no issues" in server.log


def test_all_blocks_work_together(project):
    follow(project, SET_UP, *LATER)
    project.append("shop/test_more.py", MORE_TESTS)

    output = project.manage("test")

    assert "System check identified no issues" in output
    assert "Ran 11 tests" in output


def test_server_runs_the_workers_of_a_queue_that_its_app_imports(project):
    follow(project, SET_UP, *LATER)
    project.append("mysite/urls.py", HOOK)
    server = project.start("manage.py runserver --noreload 127.0.0.1:{port}")
    server.until(lambda: server.get("/quorate/readyz").is_success, "for the member")

    url = server.http.base_url.join("/hook")
    project.shell(f"from shop.webhooks import *; webhooks.put(Webhook('{url}', 'shipped'))")

    server.until(lambda: '"POST /hook HTTP/1.1" 200' in server.log, "for the webhook")


def test_three_replicas_share_the_cache(project, tmp_path):
    follow(project, SET_UP, *LATER)
    gunicorn = 'gunicorn() { exec python -m gunicorn --no-control-socket --timeout 600 "$@"; }'
    before = f"unset ${{!QUORATE_@}}; cd {project.folder}; {gunicorn}"

    printed = run(TERMINAL, tmp_path, before)

    for number, block in enumerate(TERMINAL):
        if block.language == "text":
            assert missing(block.text, printed[number - 1]) is None, f"line {block.line}: {printed[number - 1]}"
