"""Lets a test import the helpers that also run on boards, and therefore know `raft` and `micro` by their short names.

Taken literally, those names would load a second copy of each class from the checkout. Import this module
before any of them.
"""

import sys
from importlib.machinery import PathFinder, SourceFileLoader

from quorate.layout import BoardModuleLoader

HELPERS = ("tests.micro.", "tests.micropython.", "tests.golden.wire.samples")


class Finder:
    def find_spec(self, name, path=None, target=None):
        if not name.startswith(HELPERS) or name.rpartition(".")[2].startswith("test_"):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = BoardModuleLoader(name, spec.loader.path)
        return spec


sys.meta_path.insert(0, Finder())
