"""Judges leader-only jobs by the events that their replicas recorded (`replica.py`). All processes share one clock."""

import json
import math
from bisect import bisect
from collections import defaultdict
from dataclasses import dataclass
from itertools import combinations
from typing import NamedTuple

ELECTION_TIMEOUT_S = 2.0  # an embedded member's default
LATE_TICKS = 5  # a cancellation takes a few turns of the event loop


@dataclass
class Job:
    """One run of the job. `ticks` are those of its process; a job whose process was killed has no end."""

    replica: str
    pid: int
    token: int
    ticks: list
    start_s: float
    end_s: float = math.inf

    def ticks_between(self, first_s, last_s):
        return bisect(self.ticks, last_s) - bisect(self.ticks, first_s)

    def __str__(self):
        return f"the job with token {self.token} on {self.replica}"


class Cut(NamedTuple):
    """A period in which a replica certainly could not reach a majority."""

    replica: str
    start_s: float
    end_s: float


def read_jobs(replica, path):
    """Return the jobs in a replica's file of events."""
    jobs, ticks = [], defaultdict(list)
    for line in path.read_text(encoding="utf-8").split("\n")[:-1]:  # the last line may be incomplete
        at_s, pid, event, token = json.loads(line)
        if event == "tick":
            ticks[pid].append(at_s)
        elif event == "start":
            jobs.append(Job(replica, pid, token, ticks[pid], at_s))
        else:
            next(job for job in reversed(jobs) if job.token == token).end_s = at_s
    return jobs


def misordered(jobs):
    """Yield the violations of H6 and H8."""
    for earlier, later in combinations(sorted(jobs, key=lambda job: job.start_s), 2):
        if later.pid == earlier.pid and later.start_s < earlier.end_s:
            yield f"H6: {later} started before {earlier} had ended"
        # A paused member may start its job after its successor's, but only while its own tenure can still hold.
        may_be_delayed = later.ticks_between(earlier.start_s + ELECTION_TIMEOUT_S, later.start_s) <= LATE_TICKS
        is_predecessor = later.token < earlier.token and later.replica != earlier.replica and may_be_delayed
        if later.token <= earlier.token and not is_predecessor:
            yield f"H8: {later} started {later.start_s - earlier.start_s:.2f} s after {earlier}"


def overdue(jobs, cuts):
    """Yield the violations of H7: jobs that still ran an election timeout after their replica was cut off."""
    for cut in cuts:
        deadline_s = cut.start_s + ELECTION_TIMEOUT_S
        for job in jobs:
            if job.replica == cut.replica and job.start_s < cut.end_s:
                late = job.ticks_between(deadline_s, job.end_s)
                if late > LATE_TICKS:
                    yield f"H7: {job} ran for {late} ticks after its deadline"
