"""A deterministic simulator: the real core and the real actors under virtual time and faults, checked at every event.

Start reading at `simulation.py`. docs/simulate.md explains how to test your own state machine and clients.
"""

DISTRIBUTION = "quorate-raft"  # distinguishes this package from a program's own `transport_sim`

if __name__ == "transport_sim":  # imported from a checkout by its old name
    from quorate.compat import replace_module

    replace_module(__name__)
