import pytest

from tests.macos.environment import create
from tests.support import timeouts
from tests.support.daemons import CHECKOUT, CLEAN_ENV


@pytest.fixture(scope="session")
def on_macos(tmp_path_factory):
    """A function that runs Python under the imitation, expects it to succeed, and returns its output."""
    python = create(tmp_path_factory.mktemp("macos"))

    def run(*arguments):
        done = timeouts.run([python, *map(str, arguments)], 180, {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}, CHECKOUT)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run
