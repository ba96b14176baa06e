"""The code of docs/django.md, in a new project. The first line of each block names the file that it extends."""

import django
import pytest

from tests.docs.pages import CHECKOUT, blocks
from tests.support.waiting import until

SET_UP, *LATER = blocks((CHECKOUT / "docs/django.md").read_text(encoding="utf-8"))
FRAMEWORK = "django.tasks" if django.VERSION >= (6,) else "django_tasks"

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


def follow(project, *steps):
    for block in steps:
        name, _, code = block.text.removeprefix("# ").partition("\n")
        assert name.endswith(".py"), f"the block at line {block.line} names no file"
        project.append(name, code.replace("django_tasks", FRAMEWORK))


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
    project.append("shop/test_schedules.py", "import shop.schedules")

    output = project.manage("test")

    assert "System check identified no issues" in output
    assert "Ran 2 tests" in output
