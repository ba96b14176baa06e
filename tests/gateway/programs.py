"""The HTTP clients that `tests/gateway/fetch` installs."""

import shutil
from pathlib import Path

from tests.support.programs import unavailable

FETCHED = Path(__file__).resolve().parents[2] / ".gateway"
NODE_MODULES = FETCHED / "node_modules"
GENERATOR = FETCHED / "generator/node_modules/.bin/openapi-typescript"
SCHEMATHESIS = FETCHED / "python/bin/schemathesis"


def require_programs():
    """Skip the test if a program is missing, or fail it where all of them are required."""
    if not ((FETCHED / "ready").exists() and all(map(shutil.which, ("curl", "node", "wrk")))):
        unavailable("the HTTP clients are not installed: run tests/gateway/fetch")
