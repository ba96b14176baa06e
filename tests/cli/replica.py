"""A process of a `Service`: the command line if it has arguments, and else a replica. Only DNS is imitated."""

import json
import os
import random
import signal
import socket
import sys
from pathlib import Path


def getaddrinfo(host, *rest, real=socket.getaddrinfo, **options):
    if not str(host).endswith(".test"):
        return real(host, *rest, **options)
    addresses = json.loads(Path(os.environ["RECORDS"]).read_text()).get(host, [])
    if not addresses:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    chosen = random.sample(addresses, min(len(addresses), 8))  # as some platforms do
    return [found for address in chosen for found in real(address, *rest, **options)]


def run_replica():
    from quorate import Member

    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with Member(start_timeout=600):  # blocks until it is ready, as a web server's lifespan does
        while True:
            signal.pause()


def run_command():
    from quorate.__main__ import main
    from quorate.client import environment

    environment.DEFAULT_ENDPOINTS = os.environ["DEFAULT_ENDPOINTS"]  # port 7201 may be somebody else's
    main()


if __name__ == "__main__":
    socket.getaddrinfo = getaddrinfo
    run_command() if sys.argv[1:] else run_replica()
