"""Shows how the running version's leader handles a follower's reports of its restore progress."""

import json

from raft.membership import Configuration
from raft.progress import Progress
from raft.snapshot import Snapshot

SIZE = 5_000_000
TOLD = ((SIZE, 0), (SIZE, 64_000), (SIZE + 1, SIZE), (SIZE, SIZE))  # size and taken, as they come


def looked_at(progress):
    return [progress.state, progress.snapshot_offset, progress.match_index, progress.next_index]


def main():
    """Print what the leader holds before and after it is told so, while it sends the last chunk and later."""
    progress = Progress(10, 0)
    progress.begin_snapshot(Snapshot(9, 1, 0, Configuration(("a", "b"))))
    progress.chunk_sent(0)
    progress.chunk_received(9, 0, SIZE - 1000, 1)
    progress.chunk_sent(1)
    seen = []
    for step in ("the last chunk is on its way", "the snapshot is installed"):
        before = looked_at(progress)
        for offset, size_bytes in TOLD:
            progress.chunk_received(9, offset, size_bytes, 5)
        seen.append([step, before, looked_at(progress)])
        progress.accepted(9, 6, 1)
    print(json.dumps(seen))


main()
