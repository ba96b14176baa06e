"""How much a piece of code does, in numbers that are the same on every machine."""

import gc
import sys
import tracemalloc


class Work:
    """Counts while it is entered.

    Attributes:
        calls: of functions, those of the interpreter too.
        python_calls: of functions that are written in Python.
        largest_bytes: the most memory that was held at once, beyond what was held before.
    """

    def __init__(self):
        self.calls = self.python_calls = 0
        self.largest_bytes = 0

    def __enter__(self):
        gc.collect()  # or the finalizers of earlier tests' garbage would be counted
        tracemalloc.start()
        sys.setprofile(self._count)
        return self

    def __exit__(self, *error):
        sys.setprofile(None)
        _, self.largest_bytes = tracemalloc.get_traced_memory()
        tracemalloc.stop()

    def _count(self, frame, event, argument):
        self.calls += event in ("call", "c_call")
        self.python_calls += event == "call"
