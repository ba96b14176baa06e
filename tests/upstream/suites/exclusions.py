"""A pytest plugin that deselects the tests which `Project.run` was asked to exclude."""

import json
import os
import re

import pytest


@pytest.hookimpl(tryfirst=True)  # before `-k` removes what a pattern would match
def pytest_collection_modifyitems(session, config, items):
    for pattern in json.loads(os.environ["UPSTREAM_EXCLUDED"]):
        excluded = [item for item in items if re.search(pattern, item.nodeid)]
        if not excluded and not session.testsfailed:
            raise pytest.UsageError(f"the exclusion {pattern!r} matches no test; remove it")
        config.hook.pytest_deselected(items=excluded)
        items[:] = [item for item in items if item not in excluded]
