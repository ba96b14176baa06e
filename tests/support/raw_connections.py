"""TCP connections that stop during or after ZeroMQ's handshake, and the memory that they cost."""

import os
import socket
import struct
import subprocess

from quorate.system import memory
from quorate.transport_zmq.sockets.address import Address

MEBIBYTE = 1 << 20
GREETING = b"\xff" + bytes(8) + b"\x7f\x03\x00NULL" + bytes(16) + bytes(32)  # as ZeroMQ begins


def resident_bytes():
    if known := memory.resident_bytes():
        return known
    return 1024 * int(subprocess.check_output(["ps", "-o", "rss=", "-p", str(os.getpid())]))


def half_open(address, greeting=b""):
    """A TCP connection that says nothing more than this."""
    connection = socket.create_connection(Address.parse(address))
    if greeting:
        connection.sendall(greeting)
    return connection


def greeted(address, kind):
    """A TCP connection over which ZeroMQ's handshake is done; without keys that needs no more than this."""
    connection = half_open(address)
    connection.setblocking(True)
    ready = b"\x05READY\x0bSocket-Type" + struct.pack(">I", len(kind)) + kind
    connection.sendall(GREETING + bytes([4, len(ready)]) + ready)
    assert connection.recv(1000)
    return connection
