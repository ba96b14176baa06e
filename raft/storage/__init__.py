"""The write-ahead log and the snapshots of a member, over any disk.

Start with `store.py`, which decides what to store. `disk.py` defines the operations on the disk, `segment.py` and
`snapshots.py` define the file formats, and `recovery.py` reads them. All of it runs on MicroPython too.
"""
