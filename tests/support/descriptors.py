"""The open file descriptors of this process, for tests that look for leaks."""

import gc
import os
from contextlib import contextmanager, suppress

import gevent

from tests.support.patience import Patience


def open_descriptors():
    """Return a set of (number, target). Compare sets, not sizes: what earlier tests opened may close at any time."""
    found = set()
    for number in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):  # closed meanwhile, like that of the listing itself
            found.add((int(number), os.readlink(f"/proc/self/fd/{number}")))
    return found


@contextmanager
def no_descriptor_leaked(timeout=10):
    """Fail unless every descriptor that the block opens gets closed; ZeroMQ does that later, in its own thread."""
    gc.collect()  # or a leaked descriptor could take the number of one that garbage held
    before = open_descriptors()
    yield
    patience = Patience(timeout)
    while leaked := open_descriptors() - before:
        assert not patience.is_over, f"still open: {sorted(leaked)}"
        gevent.sleep(0.01)
