"""Limits the size of a typed machine's state (contract N13).

Only running a command shows what it adds, and that cannot be undone. So each member measures its state between commands
(`size.py`, `meter.py`), and the leader logs when it has passed the quota, and when it fits again. Between those entries
every replica refuses the same commands (`in_force.py`). No result depends on a replica's own measurement.
"""
