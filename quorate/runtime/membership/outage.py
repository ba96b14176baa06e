"""Every replica says when the majority of its voters is gone, and names the command that ends that (contract M25).

A voter would notice by its failed elections. But a learner never campaigns, and a new replica has no configuration, so
this goes by the members' answers instead.
"""

from __future__ import annotations

from quorate.actors.log import logger
from quorate.raft.membership import Configuration
from quorate.raft.quorum import majority
from quorate.runtime.advice import VOTERS_GONE

from .census import Census, Heard
from .origin import Parts

GRACE_TIMEOUTS = 2  # without a leader, and without a voter's answer
DOUBT_TIMEOUTS = 10  # likewise, if the members know different voters
RELOG_S = 600


class Outage:
    """Watches for a lost majority.

    Attributes:
        problem: what has happened and the remedy, or "".
    """

    def __init__(self, parts: Parts, census: Census) -> None:
        self.problem = ""
        self._name = parts.settings.name
        self._actor = parts.actor
        self._census = census
        self._now_s = parts.loop.now_s
        self._doubt_s = DOUBT_TIMEOUTS * parts.settings.election_timeout_ms / 1000
        self._grace_s = GRACE_TIMEOUTS * parts.settings.election_timeout_ms / 1000
        self._calm_s = self._now_s()  # when it last knew of a leader, or of no cluster
        self._log_at_s = 0.0

    def look(self, peers: dict[str, str]) -> None:
        """Call this twice per election timeout, with the replicas of this service that have a cluster."""
        actor = self._actor
        now_s = self._now_s()
        answers = {id: each for id, each in self._census.answers.items() if each.at_s >= now_s - self._grace_s}
        ours = [each for id, each in answers.items() if id in peers and each.configuration.cluster]
        known = [each for each in (actor.configuration, *(each.configuration for each in ours)) if each.cluster]
        if actor.hears_leader or not known or any(each.report.is_live for each in ours):
            self._calm_s = now_s
            self._log_at_s = 0.0
            self.problem = ""
            return
        for id in actor.configuration.members:
            if id != self._name:
                self._census.ask(id)
        # A configuration whose majority is present may yet elect a leader, or may be out of date.
        missing = [self._missing(each, answers) for each in known]
        is_lost = any(missing) and now_s >= self._calm_s + (self._grace_s if all(missing) else self._doubt_s)
        self.problem = VOTERS_GONE.format(", ".join(next(filter(None, missing)))) if is_lost else ""
        if is_lost and now_s >= self._log_at_s:
            self._log_at_s = now_s + RELOG_S
            logger.error("{}: {}", self._name, self.problem)

    def _missing(self, configuration: Configuration, answers: dict[str, Heard]) -> list[str]:
        """Return the voters that do not answer, unless the others are a majority."""
        incarnations = {id: each.header.incarnation for id, each in answers.items()}
        incarnations[self._name] = self._actor.incarnation
        present = {id for id, incarnation in incarnations.items() if configuration.has(id, incarnation)}
        if all(len(present.intersection(each)) >= majority(len(each)) for each in configuration.voter_sets):
            return []
        return [id for id in configuration.members if configuration.votes(id) and id not in present]
