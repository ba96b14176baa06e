"""The ZeroMQ transport: wire formats, sockets, security, peers and the client port.

Start reading at `peers/transport.py` or `server/client_port.py`; `wire/` defines the bytes.
"""

DISTRIBUTION = "quorate-raft"  # distinguishes this package from a program's own `transport_zmq`

if __name__ == "transport_zmq":  # imported from a checkout by its old name
    from quorate.compat import replace_module

    replace_module(__name__)
