"""A deterministic simulator: the real core and the real actors under virtual time and faults, checked at every event.

Start reading at `simulation.py`. docs/simulate.md explains how to test your own state machine and clients.
"""

from quorate.compat import forward_exports

DISTRIBUTION = "quorate-raft"  # identifies this package among others of the same name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate import *  # noqa: F403
else:
    __getattr__ = forward_exports(__name__)
