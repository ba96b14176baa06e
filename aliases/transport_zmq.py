"""The old name of `quorate.transport_zmq`. It steps aside for a program's own `transport_zmq`."""

from quorate.compat import replace_module

DISTRIBUTION = "quorate-raft"

replace_module(__name__)
