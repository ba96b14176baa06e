"""Every exception of ours can be sent to another process, as a run in a worker does with what it has found."""

import pickle
import pkgutil
from importlib import import_module

PACKAGES = ("raft", "actors", "transport_sim", "transport_zmq", "quorate")


def modules():
    for package in PACKAGES:
        for found in pkgutil.walk_packages(import_module(package).__path__, package + "."):
            if not found.name.endswith("__main__"):
                yield found.name


def subclasses(kind):
    for subclass in kind.__subclasses__():
        yield subclass
        yield from subclasses(subclass)


def errors():
    # Only modules with a file of their own: an earlier simulation may have imported the store under another name.
    names = {*PACKAGES, *(import_module(module).__name__ for module in modules())}
    ours = {error for error in subclasses(BaseException) if error.__module__ in names}
    return sorted(ours, key=lambda error: (error.__module__, error.__name__))


def test_every_error_survives_pickling():
    kinds = errors()
    assert kinds
    for kind in kinds:
        error = kind.__new__(kind, "a message")  # unpickling must not call the constructor, whatever it takes
        error.offset = 7
        again = pickle.loads(pickle.dumps(error))
        assert (type(again), again.args, vars(again)) == (kind, ("a message",), {"offset": 7}), kind
