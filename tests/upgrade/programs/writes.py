"""Makes writes of every kind under any release: writes.py ENDPOINT KEY_FILE SERVER_KEY

Prints the state that a reader should find as one JSON object.
"""

import json
import sys
from pathlib import Path

from transport_zmq import Client, KeyPair

WAIT_S = 30.0


def main(endpoint, key_file, server_key):
    with Client(endpoint, keys=KeyPair.load(Path(key_file)), server_keys=server_key) as client:
        for number in range(120):
            client.put(f"old/{number:03}", f"value {number}", timeout=WAIT_S)
        client.delete("old/007", WAIT_S)
        client.put("ä", bytes(range(256)), timeout=WAIT_S)
        assert client.cas("old/001", "value 1", "changed", WAIT_S)
        with client.batch() as batch:
            batch.put("old/002", "of a batch")
            batch.delete("old/003")
        lease = client.grant(3600, WAIT_S)
        client.put("leased", "here", WAIT_S, lease=lease)
        found = client.prefix("", timeout=WAIT_S)
    items = [[item.key.decode(), item.value.hex(), item.revision] for item in found.items]
    print(json.dumps({"revision": found.revision, "items": items, "lease": lease.id}))


if __name__ == "__main__":
    main(*sys.argv[1:])
