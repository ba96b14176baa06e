"""The old name of `quorate.raft`. It steps aside for a program's own `raft`."""

from quorate.compat import replace_module

DISTRIBUTION = "quorate-raft"

replace_module(__name__)
