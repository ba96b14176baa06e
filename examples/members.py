"""A cluster grows from one node to five during writes, transfers its leadership, and removes its first node."""

import gevent

from quorate import LocalCluster


def main():
    with LocalCluster(1) as local:
        written = []
        writer = gevent.spawn(write, local, written)

        while len(local.members) < 5:
            local.cluster.add_member(f"n{len(local.members) + 1}")  # returns once the new member has caught up
            local.put("size", str(len(local.members)))
            if len(local.members) in (3, 5):
                print(f"{len(local.members)} nodes: {', '.join(local.members)}")

        print(f"the new leader is {local.cluster.transfer_leadership('n3')}")
        local.cluster.remove_member("n1")
        print(f"without n1: {', '.join(local.members)}")

        local.put("stop", "now")
        writer.join()
        kept = [local.get(f"key {number}") for number in written]
        print(f"{len(kept)} writes, all kept: {all(kept)}")


def write(local, written):
    """Write until the key `stop` exists. Membership and leader changes cause no write to fail."""
    while local.get("stop") is None:
        local.put(f"key {len(written)}", "value")
        written.append(len(written))


if __name__ == "__main__":
    main()
