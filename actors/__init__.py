"""Raft members as gevent actors: the runtime on CPython, supervision, disks, client sessions and telemetry.

Start reading at `supervision/node.py`, which puts one member together.
"""

from quorate.compat import forward_exports

DISTRIBUTION = "quorate-raft"  # identifies this package among others of the same name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate import *  # noqa: F403
else:
    __getattr__ = forward_exports(__name__)
