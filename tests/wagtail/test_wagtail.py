"""Unmodified Wagtail on three replicas and PostgreSQL. It indexes a page in a task, which it enqueues in `atomic`."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count

import httpx
import pytest

from tests.support.waiting import until
from tests.wagtail.deployment import WITHIN_S, postgres, replicas_in, require_wagtail

pytestmark = [pytest.mark.extended, pytest.mark.contract("J4")]

CREATE_EDITOR = "User.objects.create_superuser('editor', password='for tests only')"
NEW_ARTICLE = "/admin/pages/add/blog/article/2/"  # under the home page that Wagtail's migrations create
PAGES_PER_STAGE = 20


@pytest.fixture
def replicas(tmp_path):
    require_wagtail()
    with postgres() as database:
        replicas = replicas_in(tmp_path, database)
        try:
            replicas[0].manage("makemigrations", "blog")
            replicas[0].manage("migrate")
            for replica in replicas:
                replica.start()
            for replica in replicas:
                replica.wait_until_ready()
            replicas[0].manage("shell", "--command", CREATE_EDITOR)
            yield replicas
        finally:
            for replica in replicas:
                replica.kill()
            for log in sorted(tmp_path.glob("*.log")):
                print(f"--- {log.name}\n{log.read_text()}")


class Editor:
    """Publishes articles in Wagtail's admin, round robin. If a replica does not answer, the next one gets a try."""

    def __init__(self, http, replicas):
        self.published = []
        self._http = http
        self._replicas = replicas
        self._numbers = count()
        http.get(f"http://{replicas[0].address}/admin/login/").raise_for_status()
        self._submit(replicas[0], "/admin/login/", username="editor", password="for tests only")

    @contextmanager
    def publishing(self):
        """Publish the pages of one stage, and run the block once that has begun."""
        before = len(self.published)
        with ThreadPoolExecutor(1) as executor:
            stage = executor.submit(until, lambda: self._publish() == before + PAGES_PER_STAGE, "to publish", WITHIN_S)
            until(lambda: len(self.published) > before + 2 or stage.done(), "for the first pages", WITHIN_S)
            yield
            stage.result()

    def _publish(self):
        number = next(self._numbers)
        slug = f"article-{number}"
        fields = {"title": f"Article {number}", "slug": slug, "body": "About sourdough", "action-publish": "yes"}
        with suppress(httpx.TransportError):
            self._submit(self._replicas[number % len(self._replicas)], NEW_ARTICLE, **fields)
            self.published.append(slug)
        return len(self.published)

    def _submit(self, replica, path, **fields):
        fields["csrfmiddlewaretoken"] = self._http.cookies["csrftoken"]
        response = self._http.post(f"http://{replica.address}{path}", data=fields)
        assert response.is_redirect and "login" not in response.headers["Location"], response.text


def leader_of(replicas):
    return until(lambda: next((each for each in replicas if each.get("/leads").json()), None), "for a leader", WITHIN_S)


def test_search_finds_every_page_and_the_site_outlasts_an_outage(replicas):
    with httpx.Client(timeout=WITHIN_S, trust_env=False, headers={"Connection": "close"}) as http:
        editor = Editor(http, replicas)
        for replica in replicas:
            with editor.publishing():
                replica.stop()
                replica.start()
                replica.wait_until_ready()
        with editor.publishing():
            killed = leader_of(replicas)
            killed.kill()
        with editor.publishing():
            killed.start()
            killed.wait_until_ready()
    survivor, *others = replicas

    def unfound():
        return set(editor.published) - set(survivor.get("/search?query=sourdough").json())

    assert len(editor.published) == 100
    with suppress(AssertionError):
        until(lambda: not unfound(), "for the index", 120, pause_s=0.5)
    assert unfound() == set()

    for replica in others:
        replica.kill()
    for slug in editor.published:
        assert "About sourdough" in survivor.get(f"/{slug}/").raise_for_status().text
    assert survivor.get("/no-such-page/").status_code == 404
    assert survivor.get("/quorate/livez").status_code == 200
