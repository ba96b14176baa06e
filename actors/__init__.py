"""Raft members as gevent actors: the runtime on CPython, supervision, disks, client sessions and telemetry.

Start reading at `supervision/node.py`, which assembles one member.
"""

from quorate.compat import forward_exports

DISTRIBUTION = "quorate-raft"  # distinguishes this package from others with the same import name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate import *  # noqa: F403
else:
    __getattr__ = forward_exports(__name__)
