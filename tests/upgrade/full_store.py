"""Runs on an earlier release: tries each kind of write on a full store, and prints the errors."""

import sys

from actors import CommandRefused
from transport_zmq import Client

if __name__ == "__main__":
    with Client(sys.argv[1]) as client:
        for write in (
            lambda: client.put("a", "1", timeout=30),
            lambda: client.cas("a", None, "1", 30),
            lambda: client.txn().put("a", "1").commit(30),
            lambda: client.grant(60, 30),
        ):
            try:
                write()
            except CommandRefused as error:
                print(error)
