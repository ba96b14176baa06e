"""Polls all members continuously and records invariant violations."""

import math

import gevent

LOOK_S = 0.1
NOT_BACK_WHILE_IT_RUNS = ("term", "commit_index", "applied_index", "first_index")


class Watcher:
    """Attributes:
    wrong: what was seen, in words.
    leaders: who was seen leading, by term.
    latest: what each member said last, by id.
    """

    def __init__(self, cluster):
        self.wrong = []
        self.leaders = {}
        self.latest = {}
        self._cluster = cluster
        self._pids = {}  # of the process that said so
        self._log_ends = {}  # by term, the last index of its leader when that was first seen
        self._synced_terms = {}  # by id and incarnation
        self._greenlet = gevent.spawn(self._run)

    def close(self):
        self._greenlet.kill()

    def take(self, status, pid=None):
        """Compare what a member says with what it and others have said; pid is None where a restart came between."""
        id, term, before = status["id"], status["term"], self.latest.get(status["id"])
        if status["role"] == "leader":
            self.note_leader(id, term)
            self._log_ends.setdefault(term, status["last_index"])
            if term >= max(self.leaders):
                configuration = status["configuration"]
                self._cluster.conditions.vote(() if configuration["outgoing"] else configuration["voters"])
        self._check_synced_term(status)
        is_same_run = pid is not None and pid == self._pids.get(id)
        if is_same_run and before["incarnation"] == status["incarnation"]:
            names = NOT_BACK_WHILE_IT_RUNS
            if status["restoring"]:
                names = [name for name in names if name != "applied_index"]  # which is 0 meanwhile
            for name in names:
                if status[name] < before[name]:
                    self.wrong.append(f"S6: the {name} of {id} went back from {before[name]} to {status[name]}")
        self.latest[id] = status
        self._pids[id] = pid

    def _check_synced_term(self, status):
        """A status shows a term before it is synced. It is once the member leads it, or has stored an entry of it."""
        id, term = status["id"], status["term"]
        disk = (id, status["incarnation"])
        synced_term = self._synced_terms.get(disk, 0)
        if term < synced_term:
            self.wrong.append(f"S6: the term of {id} went back to {term}, although it had synced {synced_term}")
        if status["role"] == "leader" or status["commit_index"] > self._log_ends.get(term, math.inf):
            self._synced_terms[disk] = term

    def note_leader(self, id, term):
        known = self.leaders.setdefault(term, id)
        if known != id:
            self.wrong.append(f"S1: {known} and {id} both led in term {term}")

    def _running(self):
        """The process of each member, by id."""
        return {id: member.process and member.process.pid for id, member in self._cluster.members.items()}

    def _run(self):
        while True:
            asked = self._running()
            statuses = self._cluster.statuses()
            answered = self._running()
            for id, status in statuses.items():
                if status["role"] != "down":
                    self.take(status, asked[id] if asked[id] == answered[id] else None)
            for member in self._cluster.members.values():
                if member.shall_run and not member.runs:
                    self.wrong.append(f"{member.id} has ended by itself, with {member.process.returncode}")
                    member.shall_run = False
            gevent.sleep(LOOK_S)
