"""One member with a client port in its own process; it exits when its standard input closes.

python -m tests.support.served_process n1 FOLDER PEERS CLIENTS, both JSON objects of addresses by member.
"""

import json
import sys
from pathlib import Path

from gevent.fileobject import FileObject

from quorate.raft.membership import Configuration
from tests.support.machines import CountingStore
from tests.support.served import ServedNode


def main():
    id, folder, peers, clients = sys.argv[1:]
    peers, clients = json.loads(peers), json.loads(clients)
    node = ServedNode(id, Path(folder), clients, listen=peers[id], listen_to_clients=clients[id], machine=CountingStore)
    node.start(Configuration(tuple(sorted(peers)), addresses=peers))
    print("ready", flush=True)
    FileObject(sys.stdin.buffer, "rb").read()


if __name__ == "__main__":
    main()
