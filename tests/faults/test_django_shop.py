"""The Django example on three hosts of gunicorn workers, under load, through a deploy and `kill -9` of a host."""

import json
import os
import sys

import pytest

from tests.support import timeouts
from tests.support.daemons import CHECKOUT

WITHIN_S = 600
# By the promise that it breaks: an addition to the example that keeps something in each process's memory instead.
PLANTED = {
    "J3": {"config/settings.py": 'CACHES["default"]["BACKEND"] = "django.core.cache.backends.locmem.LocMemCache"'},
    "J4": {
        "shop/views.py": """
import concurrent.futures, functools, types
threads = concurrent.futures.ThreadPoolExecutor(2)
confirm = types.SimpleNamespace(enqueue=functools.partial(threads.submit, confirm.call))
"""
    },
    "J5": {"shop/views.py": "import limits; limiter = MovingWindowRateLimiter(limits.storage.MemoryStorage())"},
}


def run_shop(in_namespaces, *arguments):
    command = [*in_namespaces, sys.executable, "-m", "tests.faults.django_shop", *arguments]
    return timeouts.run(command, WITHIN_S, os.environ, CHECKOUT)


@pytest.mark.contract("J1", "J3", "J4", "J5")
def test_no_login_or_task_is_lost_and_the_rate_limit_holds(in_namespaces, tmp_path, capsys):
    ran = run_shop(in_namespaces, tmp_path)

    assert ran.returncode == 0, f"logs: {tmp_path}\n{ran.stderr}"
    with capsys.disabled():
        print(f" {ran.stdout.strip()} ", end="")


@pytest.mark.parametrize("promise", PLANTED)
def test_state_in_each_process_is_noticed(in_namespaces, tmp_path, promise):
    ran = run_shop(in_namespaces, tmp_path, json.dumps(PLANTED[promise]))

    assert ran.returncode != 0
    assert f"{promise}: " in ran.stderr.splitlines()[-1], ran.stderr
