"""A Django process of `cache_reads.py`: python -m tests.faults.cache_process FOLDER NUMBER

It writes its own tracks, and reads everybody's. It records what is wrong in the file `problems`.
"""

import mmap
import os
import random
import resource
import sys
import threading
import time
import traceback
from enum import IntEnum
from itertools import count
from pathlib import Path

import django
from django.conf import settings

from quorate import NotAppliedHere, OutcomeUnknown, Unavailable
from quorate.django.process import get_member
from tests.faults.cache_tracks import EPOCH, OUTSIDER, TRACKS, Session, tracks_of

# One reader has the default. The other keeps reading in an outage, when any value that it gets is suspect.
CALL_TIMEOUTS_S = (None, 0.05)
PAUSE_S = 0.04
OUTAGES = (Unavailable, OutcomeUnknown, NotAppliedHere, TimeoutError)


class Role(IntEnum):
    STARTING = 0
    ATTACHED = 1
    FOLLOWER = 2  # the owner of one
    LEADER = 3


class Board:
    """Arrays of integers that all processes share. Each integer has one writer at a time, except `latest`."""

    def __init__(self, folder):
        self._folder = Path(folder)
        self.begun = self._array("begun")  # by track
        self.returned = self._array("returned")
        self.returned_ns = self._array("returned_ns")  # only for reports
        self.writes = self._array("writes")
        self.latest = self._array("latest")  # the track whose write has returned last
        self.roles = self._array("roles")  # by process
        self.problems = self._folder / "problems"
        self.problems.touch()

    def counts(self, name):
        """Return counters of reads, with one for each reader of each process."""
        return self._array(name)

    def report(self, problem):
        with self.problems.open("a", encoding="utf-8") as file:
            file.write(f"{time.monotonic():.3f} {problem}\n")

    def _array(self, name):
        with open(self._folder / f"{name}.array", "a+b") as file:
            file.truncate(mmap.PAGESIZE)
            return memoryview(mmap.mmap(file.fileno(), 0)).cast("q")


def write(board, track):
    while True:
        first = (board.begun[track.number] // EPOCH + 1) * EPOCH
        board.begun[track.number] = board.returned[track.number] = first
        try:
            for step in count(first + 1):
                time.sleep(random.uniform(0, track.max_pause_s))
                board.begun[track.number] = step
                track.write(track.cache(step), step)
                board.returned_ns[track.number] = time.monotonic_ns()
                board.returned[track.number] = step
                board.latest[0] = track.number
                board.writes[track.number] += 1
        except OUTAGES:
            time.sleep(0.2)


def read(board, process, reader):
    own = process * len(CALL_TIMEOUTS_S) + reader
    failed, sessions = board.counts("failed"), board.counts("sessions")
    reads = {role: (board.counts(f"{role.name} reads"), board.counts(f"{role.name} local")) for role in Role}
    for track in _tracks_to_read(board):
        waits = _waits()
        returned = board.returned[track.number]
        since_ns = time.monotonic_ns() - board.returned_ns[track.number]
        try:
            value = track.read(track.cache(returned, CALL_TIMEOUTS_S[reader]))
        except OUTAGES:
            failed[own] += 1
            time.sleep(PAUSE_S)  # a call fails at once in a long outage
            continue
        begun = board.begun[track.number]
        if begun // EPOCH != returned // EPOCH:
            continue
        role = Role(board.roles[process])
        total, local = reads[role]
        total[own] += 1
        local[own] += _waits() == waits
        sessions[own] += isinstance(track, Session)
        if not track.allows(value, returned, begun):
            board.report(
                f"J3: process {process} ({role.name}) read {value} from track {track.number} ({type(track).__name__}), "
                f"{since_ns / 1e6:.1f} ms after step {returned} had returned and before step {begun + 1} began"
            )


def _tracks_to_read(board):
    while True:
        time.sleep(PAUSE_S)
        yield TRACKS[board.latest[0]]  # a copy that lags shows it best just after a write
        yield from random.sample(TRACKS, 4) * 40


def _waits():
    """Return how often this thread has blocked. A read that never does cannot have asked anybody."""
    return resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw


def role_of(member):
    if not member.ready:
        return Role.STARTING
    if member._lifecycle.process.owner is None:
        return Role.ATTACHED
    return Role.LEADER if member.is_leader else Role.FOLLOWER


def main(folder, number):
    board, process = Board(folder), int(number)
    settings.configure(
        INSTALLED_APPS=["quorate.django"],
        SECRET_KEY="only for tests",
        CACHES={"default": {"BACKEND": "quorate.django.Cache"}},
        LOGGING={
            "version": 1,
            "formatters": {"plain": {"format": f"%(asctime)s [{os.getpid()}] %(message)s"}},
            "handlers": {"stderr": {"class": "logging.StreamHandler", "formatter": "plain"}},
            "root": {"handlers": ["stderr"], "level": "INFO"},
        },
    )
    django.setup()
    threading.excepthook = lambda failure: board.report("".join(traceback.format_exception(failure.exc_value)))
    threads = [(write, board, track) for track in tracks_of(process)]
    if process != OUTSIDER:
        threads += [(read, board, process, reader) for reader in range(len(CALL_TIMEOUTS_S))]
    for function, *arguments in threads:
        threading.Thread(target=function, args=arguments, daemon=True).start()
    while True:
        board.roles[process] = role_of(get_member())
        time.sleep(0.05)


if __name__ == "__main__":
    main(*sys.argv[1:])
