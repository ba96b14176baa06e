"""The ZeroMQ transport: wire formats, sockets, security, peers and the client port.

Start reading at `peers/transport.py` or `server/client_port.py`; `wire/` defines the bytes.
"""

from quorate.compat import forward_exports

DISTRIBUTION = "quorate-raft"  # tells this package apart from others with the same import name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate import *  # noqa: F403
else:
    __getattr__ = forward_exports(__name__)
