"""A cluster's backups in a bucket, from which it continues after all its replicas have stopped (docs/adr/0031).

    port.py          what a store must offer; `s3.py` is the real one
    head.py          the object that says which cluster may serve, and how it may change
    archive.py       the head and the backups under one prefix
    tracker.py       what one member has last seen of the head
    backups.py       the leader takes backups
    custody.py       the leader claims the head, marks the last stop, and resumes
    continuation.py  replicas without a leader start from the newest backup
    keeper.py        connects these for one member, and speaks for it to the others

All but `s3.py` use only the member's loop and ports, so the simulator runs them as they are.
"""
