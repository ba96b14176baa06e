"""A state machine that every release can run."""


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
