"""The old name of `quorate.actors`. It steps aside for a program's own `actors`."""

from quorate.compat import replace_module

DISTRIBUTION = "quorate-raft"

replace_module(__name__)
