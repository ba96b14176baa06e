"""Queues and schedules that have been in trouble for an hour, written in their stored formats."""

import json
import time

from quorate.runtime.schedules import Progress
from tests.support.waiting import T


def store_troubled_jobs(client, name):
    """Store a queue with an old job and a dead letter, and a schedule that has failed and is late."""
    since_ms = int(1000 * (time.time() - 3600))
    for slot, state in enumerate(("jobs/ready", "dead")):
        id = f"{slot:028x}"
        client.put(f"quorate/queues/{name}/{state}/{id}", json.dumps([id, slot, since_ms, 0, "", ""]), timeout=T)
    progress = Progress("every 60 s", since_ms, last_ms=since_ms - 60_000, has_failed=True)
    client.put(f"quorate/schedules/{name}", progress.encode(), timeout=T)
