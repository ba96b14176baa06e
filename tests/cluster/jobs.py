"""A state machine with a command that can fail, and a configuration that takes frequent snapshots."""

from quorate.raft.config import Config

CONFIG = Config(election_timeout_ms=200, heartbeat_interval_ms=20, snapshot_entries=20, snapshot_tail_entries=5)


class Jobs:
    """A queue of jobs, as a user would write it."""

    def __init__(self):
        self.jobs = {}

    def apply(self, command):
        what, _, name = command.decode().partition(" ")
        return getattr(self, f"do_{what}")(name)

    def do_add(self, name):
        self.jobs[name] = len(self.jobs)
        return len(self.jobs)

    def do_take(self, name):
        return self.jobs.pop(name)

    def command_name(self, command):
        return command.decode().partition(" ")[0]

    def snapshot(self):
        return "\n".join(self.jobs).encode()  # bytes, not a list of them

    def restore(self, chunks):
        self.jobs = {name: at for at, name in enumerate(b"".join(chunks).decode().split("\n"))}
