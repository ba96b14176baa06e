"""Django's own tests of caches and sessions pass on our back end."""

import pytest

from tests.upstream.projects import DJANGO_5, DJANGO_6, SUITES

EXCLUDED = {
    r"::test_(cull|zero_cull|cull_delete_when_store_empty)$": "the store evicts by size, not by MAX_ENTRIES; "
    "Django skips these for Redis and Memcached too",
    r"TestSessionMiddleware::test_empty_session_saved$": "it looks for the session in the database engine's table",
}


@pytest.mark.contract("J3")
@pytest.mark.parametrize(("django", "count"), [(DJANGO_5, 425), (DJANGO_6, 463)], ids=["5.2", "6"])
def test_cache_and_session_suites_pass(django, count):
    django.run(SUITES / "cache_suite.py", "--ds=cache_settings", excluded=EXCLUDED, at_least=count)
