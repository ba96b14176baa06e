"""The old name of `quorate.raft.storage`. It steps aside for a program's own `storage`."""

from quorate.compat import replace_module

DISTRIBUTION = "quorate-raft"

replace_module(__name__)
