"""What event loops need from the system."""

from __future__ import annotations

import sys


def prefer_libev() -> None:
    """Have gevent use libev on Windows too. Its default there, libuv, does not report when it waits."""
    if sys.platform == "win32":
        import gevent

        gevent.config.loop = "libev-cext"
