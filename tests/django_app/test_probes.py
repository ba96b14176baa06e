"""The probes of real servers: behind any middleware, in an outage, and as the public sees them."""

import re

import httpx
import pytest

from tests.django_app.shop import production
from tests.member.members import QUICK
from tests.support.daemons import free_ports

pytestmark = [pytest.mark.contract("J1"), pytest.mark.posix]

GUNICORN = "-m gunicorn mysite.wsgi --no-control-socket --timeout 600 --bind 127.0.0.1:{port}"
UVICORN = "-m uvicorn mysite.asgi:application --port {port}"

SETTINGS = """
    DEBUG = False
    ALLOWED_HOSTS = ["127.0.0.1"]
    INSTALLED_APPS += ["quorate.django"]
    OPTIONS = {"IGNORE_EXCEPTIONS": True, "CALL_TIMEOUT": 1}
    CACHES = {"default": {"BACKEND": "quorate.django.Cache", "OPTIONS": OPTIONS}}
"""
URLS = """
    from django.core.cache import cache
    from django.http import HttpResponse
    from django.urls import include

    from quorate.django import member

    def page(request):
        return HttpResponse(cache.get_or_set("banner", "fresh"))

    def state(request):
        return HttpResponse(member._lifecycle.process.core.links.leaderless_s)

    urlpatterns += [path("quorate/", include("quorate.django.urls")), path("page", page), path("state", state)]
"""

# Each of these alone would keep a probe from its view.
HOSTILE = """
    ALLOWED_HOSTS = ["shop.example"]
    SECURE_SSL_REDIRECT = True
    DATABASES["default"] |= {"NAME": BASE_DIR / "missing/db", "ATOMIC_REQUESTS": True}
    MIDDLEWARE = [
        "shop.middleware.ReadsDatabase",
        "django.middleware.locale.LocaleMiddleware",
        *MIDDLEWARE,
        "django.contrib.auth.middleware.LoginRequiredMiddleware",
    ]
"""
MIDDLEWARE = """
    from django.db import connection
    from django.utils.deprecation import MiddlewareMixin

    class ReadsDatabase(MiddlewareMixin):
        def process_request(self, request):
            connection.ensure_connection()
"""
TRANSLATED_URLS = """
    from django.conf.urls.i18n import i18n_patterns

    urlpatterns = i18n_patterns(*urlpatterns)
"""
DYNACONF = """
    import dynaconf

    settings = dynaconf.DjangoDynaconf(__name__)
"""


@pytest.fixture(autouse=True)
def site(project):
    project.configure(SETTINGS)
    project.append("mysite/urls.py", URLS)


def is_ready(server):
    return server.get("/quorate/readyz").status_code == 200


def leaderless_s(server):
    return float(server.get("/state").text)


@pytest.mark.parametrize(
    ("command", "settings", "urls"),
    [
        pytest.param(UVICORN, "", "", id="asgi"),
        pytest.param(GUNICORN, "", TRANSLATED_URLS, id="wsgi, i18n_patterns", marks=pytest.mark.extended),
        pytest.param(GUNICORN, DYNACONF, "", id="dynaconf", marks=pytest.mark.extended),
    ],
)
def test_probes_answer_whatever_middleware_the_site_has(project, command, settings, urls):
    project.append("shop/middleware.py", MIDDLEWARE)
    project.configure(HOSTILE)
    project.configure(settings)
    project.append("mysite/urls.py", urls)
    server = project.start(command, QUORATE_DEV="1")

    assert server.get("/quorate/livez").text == "ok\n"
    server.until(lambda: server.get("/quorate/readyz").text == "ok\n", "for readiness")
    if urls:
        assert server.get("/de/quorate/readyz").text == "ok\n"
    assert server.get("/page").status_code == 500
    assert server.get("/admin/livez").status_code == 500  # any other view stays behind the middleware


@pytest.mark.extended
def test_public_sees_no_address_and_no_metrics_but_a_scraper_does(project):
    variables = production(project, members=3)
    http = f"127.0.0.1:{free_ports(1)[0]}"
    project.configure("DEBUG = True")
    server = project.start(GUNICORN, **variables, QUORATE_HTTP=http)
    peer = variables["QUORATE_PEERS"].rpartition("=")[2]

    def reason_is_logged():
        answer = server.get("/quorate/readyz")
        assert (answer.status_code, answer.text) == (503, "the member is not ready; see its log\n")
        return re.search(f"this server is not ready: .*{peer}", server.log)

    server.until(reason_is_logged, "for the reason")
    assert server.get("/quorate/metrics").status_code == 404
    assert 'quorate_raft_term{node="n1"}' in httpx.get(f"http://{http}/metrics", trust_env=False).text


@pytest.mark.extended
@pytest.mark.parametrize("guest", ["0", "1"], ids=["member", "guest"])
def test_wrong_cache_option_stops_the_start(project, guest):
    project.configure('CACHES["pages"] = {"BACKEND": "quorate.django.Cache", "OPTIONS": {"CALL_TIMEOUT": "5"}}')
    server = project.start(GUNICORN, **production(project), QUORATE_GUEST=guest)

    assert server.wait() != 0
    assert "CACHES['pages'] is wrong: the cache option CALL_TIMEOUT must be a positive number" in server.log
    assert not (project.folder / "data").exists()


def two_members(project):
    """Return the variables of both members of a cluster."""
    first = production(project, members=2) | {f"QUORATE_{key.upper()}": str(value) for key, value in QUICK.items()}
    return first, first | {"QUORATE_NAME": "n2", "QUORATE_DATA_DIR": str(project.temporary / "n2")}


@pytest.mark.extended
@pytest.mark.contract("J3")
def test_site_with_only_an_optional_cache_stays_ready_once_it_has_served(project):
    variables, others = two_members(project)
    other = project.start(GUNICORN, **others)
    owner = project.start(GUNICORN, **variables)
    owner.until(lambda: is_ready(owner), "for readiness")
    guest = project.start(GUNICORN, **variables, QUORATE_GUEST="1")
    guest.until(lambda: is_ready(guest), "for readiness")

    other.kill()
    owner.until(lambda: leaderless_s(owner) > 5, "for a long outage")
    before_s = leaderless_s(owner)
    recycled = project.start(GUNICORN, **variables)  # it has never seen the member ready
    recycled.until(lambda: is_ready(recycled), "for the owner's report")
    assert leaderless_s(recycled) >= before_s
    for server in (owner, guest, recycled):
        assert is_ready(server)
        assert server.get("/page").text == "fresh"

    owner.kill()
    later = project.start(GUNICORN, **variables)
    for server in (recycled, later):
        server.until(lambda server=server: is_ready(server), "for the takeover")
        assert leaderless_s(server) >= before_s

    recycled.kill()
    later.kill()
    restarted = project.start(GUNICORN, **variables)
    assert restarted.get("/page").text == "fresh"
    assert not is_ready(restarted)  # or a rolling deploy would go on
    project.start(GUNICORN, **others)
    restarted.until(lambda: is_ready(restarted), "for the end of the outage")


NEEDS = {
    "another alias": ("mysite/settings.py", 'CACHES["locks"] = {"BACKEND": "quorate.django.Cache"}'),
    "no alias": ("mysite/settings.py", "del CACHES"),
    "sessions": ("mysite/settings.py", 'SESSION_ENGINE = "django.contrib.sessions.backends.cache"'),
    "tasks": ("mysite/settings.py", 'TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}'),
    "machine": ("mysite/settings.py", 'QUORATE = {"MACHINE": "tests.member.members.Flags"}'),
    "schedule": ("shop/schedules.py", "from quorate.django import member; member.every(60, name='a')(lambda _: 0)"),
    "queue": ("mysite/urls.py", "from quorate import Queue; mail = Queue(member, 'mail')"),
}


@pytest.mark.extended
@pytest.mark.parametrize("need", [*NEEDS, "nothing but cached_db"])
def test_site_that_needs_the_cluster_is_not_ready_in_an_outage(project, need):
    cached_db = ("mysite/settings.py", 'SESSION_ENGINE = "django.contrib.sessions.backends.cached_db"')
    project.append(*NEEDS.get(need, cached_db))
    server, other = (project.start(GUNICORN, **variables) for variables in two_members(project))
    server.until(lambda: is_ready(server), "for readiness")

    other.kill()
    server.until(lambda: leaderless_s(server) > 0, "for the outage")

    assert is_ready(server) == (need not in NEEDS)
