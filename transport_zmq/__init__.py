"""The transport of real clusters, over ZeroMQ: wire formats, sockets, security, peers and the client port.

Start reading at `peers/transport.py` or `server/client_port.py`; `wire/` defines the bytes.
"""

from quorate.compat import forward_exports

DISTRIBUTION = "quorate-raft"  # identifies this package among others of the same name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate import *  # noqa: F403
else:
    __getattr__ = forward_exports(__name__)
