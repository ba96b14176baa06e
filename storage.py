"""The old name of `raft.storage`. Quorate never imports it, and it steps aside for a program's own `storage`."""

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import module_from_spec

from quorate.compat import forward_module


def _programs_own() -> ModuleSpec | None:
    """Return what `import storage` would find without this file, unless that is a folder without code."""
    here = os.path.realpath(os.path.dirname(__file__))
    elsewhere = [entry for entry in sys.path if os.path.realpath(entry) != here]
    for finder in [each for each in sys.meta_path if hasattr(each, "find_spec")]:  # that of an old `six` has none
        spec = finder.find_spec(__name__, elsewhere if finder is PathFinder else None)
        if spec is None:
            continue
        if spec.origin is None:
            folders = spec.submodule_search_locations or ()
            if any(name.endswith(".py") for folder in folders for *_, names in os.walk(folder) for name in names):
                return spec
        elif not os.path.isfile(os.path.join(os.path.dirname(spec.origin), "quorate", "compat.py")):
            return spec  # neither this file, nor its twin in another installation
    return None


if _spec := _programs_own():
    sys.modules[__name__] = module_from_spec(_spec)
    if _spec.loader is not None:
        _spec.loader.exec_module(sys.modules[__name__])
else:
    __path__: list[str] = []  # `quorate.compat` finds its modules
    __getattr__ = forward_module(__name__)
