"""What every test of the project shares."""

import gc

from hypothesis import settings

from tests.micropython.interpreters import any_micropython, micropython

__all__ = ["any_micropython", "micropython"]

pytest_plugins = ["tests.tiers"]

# A slow machine is no bug: properties fail for what they find, never for how long they took.
settings.register_profile("quorate", deadline=None, print_blob=True)
settings.load_profile("quorate")


def pytest_collection_finish():
    """Hide the collected tests from the garbage collector: scanning them pauses a cluster for an election timeout."""
    gc.collect()
    gc.freeze()
