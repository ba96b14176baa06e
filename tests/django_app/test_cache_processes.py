"""The cache in processes that have set Django up: sessions, attached workers, guests and the system check."""

from contextlib import ExitStack, closing

import pytest

from quorate import Member
from tests.member.members import QUICK, free_peers
from tests.member.workers import Worker
from tests.support.waiting import T

pytestmark = [pytest.mark.system, pytest.mark.contract("J3")]

SITE = """
from quorate.django.cache import backend
from tests.django_app.cache_site import *
from django.contrib.sessions.backends.cache import SessionStore

Tally = None
backend.get_member = lambda: member
"""


@pytest.fixture
def start_site(tmp_path):
    def start(peers, **settings):
        settings |= {**QUICK, "name": "n1", "peers": peers, "data_dir": str(tmp_path / "n1")}
        site = stack.enter_context(closing(Worker(tmp_path / "site.log", SITE, settings)))
        assert site("member.start()") is None
        return site

    with ExitStack() as stack:
        yield start


def test_outage_fails_requests_and_logs_nobody_out(start_site, tmp_path):
    peers = free_peers(2)
    other = Member(name="n2", peers=peers, data_dir=tmp_path / "n2", wait_ready=False, **QUICK)
    with other:
        site = start_site(peers)
        assert site("visit('who'), visit('login'), visit('who')") == ("nobody", "", "ann")

    site("with_timeout(0.1)")
    site.until("visit('who') != 'ann' and not member.is_leader")  # its read lease and its term outlast the other member
    assert site("visit('who'), visit('async_who'), visit('login')") == ("Unavailable",) * 3

    site(f"with_timeout({T})")
    with other:  # the first request waits for the election
        assert site("visit('who'), visit('async_who')") == ("ann", "ann")


@pytest.mark.parametrize("guest", [False, True], ids=["attached", "guest"])
def test_local_reads_see_own_writes_and_only_servers_fetch_the_cache(start_site, tmp_path, guest):
    peers = free_peers(1)
    with Member(name="n1", peers=peers, data_dir=tmp_path / "n1", **QUICK):
        site = start_site(peers, guest=guest)
        assert site("cache.get_or_set('count', 0)") == 0
        if not guest:
            site.until("cache.get('count') == 0 and copied_keys(member) == 1")

        assert site("all(cache.incr('count') == cache.get('count') for _ in range(50))") is True
        assert site("copied_keys(member)") == (0 if guest else 1)
        assert not site.has_copy, "of the whole state"


def test_system_check_explains_settings(start_site):
    site = start_site(free_peers(1), guest=True)

    assert site("problems(default={'OPTIONS': {'LOCAL_READ': True}})") == ["quorate.E101"]
    assert site("problems(default={}, pages={})") == ["quorate.W102"]
    assert site("problems(default={}, pages={'LOCATION': 'pages'})") == []
    site("setattr(SessionStore, 'cache_key_prefix', 'shop')")
    assert site("problems(default={})") == ["quorate.W101"]
    site("setattr(SessionStore, 'cache_key_prefix', 'django.contrib.sessions.cache.shop')")
    assert site("problems(default={})") == []
