"""The example project's own tests, and the commands of its README. `tests/faults` runs it on three hosts."""

import re
import shutil

import httpx
import pytest

from tests.support.daemons import CHECKOUT, free_ports

EXAMPLE = CHECKOUT / "examples/django_shop"


@pytest.fixture
def new_project(tmp_path):
    leftovers = shutil.ignore_patterns(".quorate-dev", "db.sqlite3*")
    return shutil.copytree(EXAMPLE, tmp_path / "example", ignore=leftovers)


@pytest.fixture
def example(project):
    del project.environment["DJANGO_SETTINGS_MODULE"]
    project.environment["DJANGO_DEBUG"] = "1"
    return project


@pytest.mark.contract("J2")
def test_example_passes_its_own_tests(example):
    assert "Ran 4 tests" in example.manage("test")


def test_order_is_confirmed_under_runserver(example):
    example.manage("migrate")
    account = ("--username", "ann", "--email", "ann@example.com")
    example.manage("createsuperuser", "--no-input", *account, DJANGO_SUPERUSER_PASSWORD="secret")
    http = f"127.0.0.1:{free_ports(1)[0]}"
    server = example.start("manage.py runserver --noreload {port}", QUORATE_HTTP=http)

    def submit(path, **form):
        (token,) = re.findall(r'name="csrfmiddlewaretoken" value="(\w+)"', server.get(path).text)
        assert server.http.post(path, data={"csrfmiddlewaretoken": token, **form}).is_redirect

    submit("/login", username="ann", password="secret")
    submit("/", item="tea")

    server.until(lambda: "Your tea is on its way." in server.log, "for the email")
    server.until(lambda: "start_day" in httpx.get(f"http://{http}/metrics", trust_env=False).text, "for the schedule")
