"""Your own state machine: a job queue for several workers. Each job is handed out once."""

from quorate import LocalCluster


class JobQueue:
    """Every node applies the same commands in the same order, so all of them hold the same queue."""

    def __init__(self):
        self.jobs = []

    def apply(self, command):
        """Apply a command. Its meaning is up to you; the result goes to the caller of `propose`."""
        if command == b"take":
            return self.jobs.pop(0) if self.jobs else None
        if command.startswith(b"add "):
            self.jobs.append(command[len(b"add ") :])
            return len(self.jobs)
        return "no such command"  # never raise: that would stop every node


def main():
    with LocalCluster(3, machine=JobQueue) as cluster:
        for job in (b"wash", b"dry", b"fold"):
            waiting = cluster.propose(b"add " + job)
            print(f"added {job.decode()}, {waiting} waiting")
        print(f"took {cluster.propose(b'take').decode()}")

        cluster.kill(cluster.wait_for_leader())
        print(f"took {cluster.propose(b'take').decode()}, by the next leader")


if __name__ == "__main__":
    main()
