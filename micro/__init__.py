"""A member on a MicroPython board, and what a server needs to speak with one.

Start reading at `board.py`, which puts a member together: `raft.driver.actor.RaftActor`, unchanged, in an actor of
`actor.py`, with entries in a ring (`ring.py`), a write-ahead log in flash (`flash.py`) and authenticated datagrams
(`link.py`). Everything here imports `raft` and modules that MicroPython has, so all of it runs on CPython too.
"""

DISTRIBUTION = "quorate-raft"  # distinguishes this package from others named `micro`
