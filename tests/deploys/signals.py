"""Compares what members say about a rollout, in their logs and their status, with the committed log (contract T5)."""

from itertools import pairwise
from unittest.mock import patch

import msgpack

from quorate.transport_sim.world.checker_state import InvariantError
from quorate.typed.releases import fitness, healing, in_force, rollout, switching
from tests.deploys.onlooker import step_of

MESSAGES = ("ReleaseNote", "StateRequest", "StateChunk", "SchemaNote")


class Signals:
    """Stands in for the members' logger.

    Args:
        sites: those of the replicas.

    Attributes:
        fences: the indexes of the mark and the seal of each committed fence.
        notes: how many messages about releases have arrived.
    """

    def __init__(self, service, history, sites):
        self.fences = []
        self.notes = 0
        self._service = service
        self._history = history
        self._sites = sites
        self._lines = []
        self._index = 0
        self._last_step = b""
        self._replays = 0  # committed seals that adopt what other code has replayed
        self._noted_s = 0.0
        self._overheard = service.cluster.overheard
        service.cluster.overheard = self._overhear
        for module in (fitness, healing, in_force, rollout, switching):
            service.enter_context(patch.object(module, "logger", self))

    def info(self, message, *arguments):
        self._lines.append(message.format(*arguments))

    warning = error = info

    def said(self, words):
        """Return the lines of all members' logs that have these words."""
        return [line for line in self._lines if words in line]

    def _overhear(self, receiver, message):
        if type(message).__name__ in MESSAGES:
            self.notes += 1
            self._noted_s = self._service.now_s()
        self._overheard(receiver, message)

    def after_batch(self, site):
        log = site.host.node.log
        while self._index < log.commit_index:
            self._index += 1
            if step_of(entry := log.entry(self._index)) == "seal":
                self._check_seal(*msgpack.unpackb(entry.data[1:])[1:])
            if step_of(entry):
                if step_of(entry) == "switch" and entry.data == self._last_step:
                    raise InvariantError("T5", f"entry {self._index} repeats the last switch")
                self._last_step = entry.data

    def _check_seal(self, mark_index, state, results, is_fence, replayed_by, base_index):
        if is_fence:
            self.fences.append((mark_index, self._index))
            if any(mark_index < index < self._index for _, index in self._history.commands.values()):
                raise InvariantError("T5", f"a command has passed the fence at entry {mark_index}")
        if replayed_by:
            self._replays += 1
            if not self.said(f"entries {base_index + 1} to {mark_index}, so other code"):
                raise InvariantError("T5", f"other code has replayed the entries up to {mark_index}, without a warning")

    def check(self):
        """Check a service whose members all have the code in force."""
        service = self._service
        for line in self.said("while this member was away"):
            if not self._replays or "has changed ;" in line:
                raise InvariantError("T5", f"a member reports a loss that has not happened: {line}")
        service.expect("T5", lambda: service.now_s() < self._noted_s + service.timeout_s and "the rollout continues")
        self.expect_status(others=())

    def expect_status(self, others):
        """Run until every replica reports that just these sites have other code than that in force."""
        self._service.expect("T5", lambda: [why for site in self._sites if (why := self._misreport(site, others))], 10)

    def _misreport(self, site, others):
        status = site.host.replay and site.host.replay.release_status()
        if not status:
            return f"{site.host.id} reports no release"
        codes = [release.code for release in self._history.switches.values()]
        is_true = (
            status["others"].keys() == {each.host.id for each in others}
            and (status["code"] != status["own_code"]) == (site in others)
            and (site in others or not status["provisional"])
            and bool(status["waits_for"]) == bool(status["mixed_s"]) == bool(others)
            and all(each["label"] != "" for each in (status, *status["others"].values()))
            and status["switches"] == sum(before != after for before, after in pairwise(codes))
        )
        return None if is_true else f"{site.host.id} reports {status}"
