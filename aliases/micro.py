"""The old name of `quorate.micro`. It steps aside for a program's own `micro`."""

from quorate.compat import replace_module

DISTRIBUTION = "quorate-raft"

replace_module(__name__)
