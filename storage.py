"""The old name of `raft.storage`. Quorate never imports it, so a program may have a `storage` of its own."""

from quorate.compat import forward_module

__path__: list[str] = []  # `quorate.compat` finds its modules
__getattr__ = forward_module(__name__)
