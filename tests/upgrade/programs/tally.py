"""A state machine that every release can run, and an old release's client of it: tally.py ENDPOINT COMMANDS"""

import sys


class Tally:
    def __init__(self):
        self.count = 0

    def apply(self, command):
        self.count += 1
        return self.count

    def read(self, query):
        return self.count

    def snapshot(self):
        return [b"%d" % self.count]

    def restore(self, chunks):
        self.count = int(b"".join(chunks))


if __name__ == "__main__":
    from transport_zmq import Client

    with Client(sys.argv[1], machine=Tally) as client:
        for _ in range(int(sys.argv[2])):
            client.propose(b"old", 600)
