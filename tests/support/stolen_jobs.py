"""What happens to a job whose worker has stalled."""

from contextlib import suppress

from quorate import JobLost, Queue
from quorate.raft.machines import kv_queue_commands


def expire_claims(client):
    for item in client.scan("quorate/queues/"):
        if item.lease:
            client.revoke(item.lease)


def crash(client, name):
    """Begin a job, and end without a report."""
    with suppress(JobLost), Queue(client, name, attempts=99).take(0) as job:
        job._keepalive.lose()
        expire_claims(client)


def steal(client, name):
    """End the leases of all jobs, and claim one as a worker in another process would."""
    expire_claims(client)
    client.propose(
        kv_queue_commands.exchange(name.encode(), kv_queue_commands.Exchange(0, 1, 600_000, 99, 1, False, []))
    )
