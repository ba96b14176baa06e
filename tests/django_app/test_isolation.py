"""A project's own tests, under each runner."""

import re

import pytest

from tests.django_app.shop import SELL, add_shop, has_data, pids, production

pytestmark = pytest.mark.contract("J2")

TESTS = """
    import unittest
    from urllib.request import ProxyHandler, build_opener

    from django import test

    from quorate.django import member
    from shop.models import lock, mail

    mail.put("on import")
    member.calls.sell()

    class Sells:
        @classmethod
        def setUpClass(cls):
            super().setUpClass()
            member.calls.sell()

        def setUp(self):
            assert member.calls.sell() == 1

        def test_once(self):
            with lock:
                assert member.calls.sell() == 2
            assert member.local_store.get("left") is None
            member.put("left", "behind")

        test_again = test_once

    class Plain(Sells, unittest.TestCase):
        pass

    class WithDatabase(Sells, test.TestCase):
        @classmethod
        def setUpTestData(cls):
            member.calls.sell()

        async def test_async_view(self):
            assert (await self.async_client.get("/sell")).content == b"2"

    class Live(Sells, test.LiveServerTestCase):
        host = "127.0.0.1"

        def test_view(self):
            with build_opener(ProxyHandler({})).open(f"{self.live_server_url}/sell") as response:
                assert response.read() == b"2"

    class Unrelated(test.SimpleTestCase):
        def test_no_member_runs(self):
            assert member._lifecycle.process is None
"""

FUNCTIONS = """
    import pytest

    @pytest.fixture(scope="module")
    def sold_for_all():
        member.calls.sell()

    @pytest.fixture
    def sold():
        member.calls.sell()

    @pytest.mark.parametrize("time", [1, 2])
    def test_function(sold_for_all, sold, client, time):
        assert client.get("/sell").content == b"2"

    @pytest.mark.usefixtures("sold")
    class WithFixture(test.SimpleTestCase):
        def test_sees_its_fixture(self):
            assert member.calls.sell() == 2
"""

RUNNER = """
    import multiprocessing
    import os

    import django
    from django.test.runner import DiscoverRunner

    class Runner(DiscoverRunner):
        def __init__(self, **options):
            multiprocessing.set_start_method(os.environ.get("START"), force=True)
            super().__init__(**options)

    if __name__ == "__main__":
        django.setup()
        raise SystemExit(Runner().run_tests(["shop"]))
"""


@pytest.fixture(autouse=True)
def shop(project):
    add_shop(project)
    project.append("shop/tests.py", TESTS)
    project.append("runner.py", RUNNER)


def assert_left_nothing(project):
    assert not has_data(project)
    assert not pids(project, "leads") | pids(project, "tick")
    assert not list(project.temporary.glob("quorate*"))


@pytest.mark.parametrize(
    "start",
    [
        pytest.param("serial", marks=pytest.mark.extended),
        pytest.param("fork", marks=pytest.mark.posix),
        pytest.param("spawn", marks=pytest.mark.extended),
    ],
)
def test_manage_py_test_ignores_production(project, start):
    project.append("shop/admin.py", SELL)  # a call while Django is being set up
    options = [] if start == "serial" else ["--parallel", "2", "--testrunner", "runner.Runner"]

    output = project.manage("test", *options, **production(project), QUORATE_GUEST="0", START=start)

    assert "Ran 9 tests" in output
    assert not re.search("Traceback|dev mode", output)
    assert_left_nothing(project)


@pytest.mark.parametrize("workers", ["0", pytest.param("2", marks=pytest.mark.extended)])
def test_pytest_django_ignores_production(project, workers):
    project.append("shop/tests.py", FUNCTIONS)

    assert "12 passed" in project.python("-m", "pytest", "shop/tests.py", "-n", workers, **production(project))
    assert_left_nothing(project)


@pytest.mark.extended
@pytest.mark.parametrize("command", ["manage.py test", "runner.py"])
def test_development_keeps_its_state(project, command):
    assert "sold 1" in project.shell(SELL)
    assert "Ran 9 tests" in project.python(*command.split())
    assert "sold 2" in project.shell(SELL)


@pytest.mark.parametrize(
    "variables",
    [
        pytest.param({"QUORATE_GUEST": "1"}, id="command"),
        pytest.param({"QUORATE_GUEST": "0", "QUORATE_DEV": "1"}, id="server", marks=pytest.mark.extended),
    ],
)
def test_script_that_has_used_the_real_state_leaves_it_for_its_tests(project, variables):
    project.append("shop/admin.py", "from quorate.django import member; member.get('flag')")

    assert "Ran 9 tests" in project.python("runner.py", **variables)
    assert "sold 2" in project.shell(SELL)  # the import of `tests.py` came before the first test
