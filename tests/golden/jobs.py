"""The versioned state machine behind the golden files."""


class Jobs:
    """The third version of a machine that still has the second."""

    name = "Jobs ü"
    version = 3
    oldest = 2

    def __init__(self):
        self.told = []

    def use_version(self, version):
        self.told.append(version)

    def apply(self, command):
        return None

    def snapshot(self):
        return [b"the jobs"]

    def restore(self, chunks):
        assert b"".join(chunks) == b"the jobs"
