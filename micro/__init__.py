"""A Raft member for MicroPython boards, and the code that servers need to communicate with boards.

Start reading at `board.py`, which assembles a member from an unmodified `raft.driver.actor.RaftActor`, an actor
(`actor.py`), a ring buffer of entries (`ring.py`), a write-ahead log in flash (`flash.py`) and authenticated datagrams
(`link.py`). The board code imports only `raft` and modules that MicroPython has, so it also runs on CPython.
"""
