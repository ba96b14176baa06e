"""State machines for tests."""

import sys

if sys.implementation.name == "micropython":
    from raft.machines.kv import DONE, KeyValue, Result  # noqa: TID253
    from raft.machines.kv_commands import get  # noqa: TID253
else:
    from quorate.raft.machines.kv import DONE, KeyValue, Result
    from quorate.raft.machines.kv_commands import get


class Sums:
    """Adds numbers up; its results and queries have a structure."""

    def __init__(self):
        self.sum = 0

    def apply(self, command):
        self.sum += int(command)
        return {"sum": self.sum}

    def read(self, query):
        if query[0] != "add":
            raise ValueError("no such query \ud800")
        return self.sum + query[1]


class CountingStore(KeyValue):
    """The key-value store with one command more, whose repetition would show: count a key up by one."""

    def apply(self, command):
        if command[:1] != b"+":
            return super().apply(command)
        key = command[1:]
        counted = b"%d" % (int(self.read(get(key)).value or b"0") + 1)
        self._put(key, counted)
        return Result(DONE, counted)
