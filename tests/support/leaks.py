"""Checks that a test leaks no file descriptor, actor or greenlet."""

import gc
import os
import stat
import sys
from contextlib import contextmanager, suppress

import gevent
import pykka

from quorate.transport_sim.world.runtime import SimActor
from tests.support.timeouts import ScaledDeadline

WINDOWS_DESCRIPTORS = 8192  # the limit of the C runtime


def open_descriptors():
    """Return a set of (number, type, inode). Compare sets, not sizes: what earlier tests opened may close at any time.

    On Windows, sockets are not descriptors.
    """
    numbers = range(WINDOWS_DESCRIPTORS) if sys.platform == "win32" else map(int, os.listdir("/dev/fd"))
    found = set()
    for number in numbers:
        with suppress(OSError):  # closed meanwhile, like that of the listing itself
            status = os.fstat(number)
            found.add((number, stat.filemode(status.st_mode)[0], status.st_ino))
    return found


@contextmanager
def no_descriptor_leaked(timeout=10):
    """Fail unless every descriptor that the block opens gets closed; ZeroMQ does that later, in its own thread."""
    gc.collect()  # or a leaked descriptor could take the number of one that garbage held
    before = open_descriptors()
    yield
    deadline = ScaledDeadline(timeout)
    while leaked := open_descriptors() - before:
        assert not deadline.expired, f"still open: {sorted(leaked)}"
        gevent.sleep(0.01)


def assert_hub_is_idle():
    """No actor is registered, and no timer, watcher or greenlet is left."""
    hub = gevent.get_hub()
    for simulated in pykka.ActorRegistry.get_by_class(SimActor):  # of any earlier test; they are not on the hub
        pykka.ActorRegistry.unregister(simulated)
    actors = pykka.ActorRegistry.get_all()
    pykka.ActorRegistry.stop_all()  # else each later test fails, too
    assert actors == []
    hub.loop.update_now()  # a test that did not wait leaves the loop in the past, and its timeout already over
    assert hub.join(timeout=10)
