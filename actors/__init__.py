"""Raft members as gevent actors: the runtime on CPython, supervision, disks, client sessions and telemetry.

Start reading at `supervision/node.py`, which assembles one member.
"""

DISTRIBUTION = "quorate-raft"  # distinguishes this package from a program's own `actors`

if __name__ == "actors":  # imported from a checkout by its old name
    from quorate.compat import replace_module

    replace_module(__name__)
