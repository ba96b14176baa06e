"""The ZeroMQ transport: wire formats, sockets, security, peers and the client port.

Start reading at `peers/transport.py` or `server/client_port.py`; `wire/` defines the bytes.
"""
