"""A member's log of its node's events: which are logged, and in what words."""

from __future__ import annotations

import re
from collections.abc import Callable

from quorate.actors.debugging.redaction import redacted
from quorate.actors.log import logger
from quorate.raft.events.observer import (
    DEBUG,
    ESSENTIAL,
    INFO,
    TRACE,
    AcknowledgedLost,
    CampaignBegun,
    CampaignLost,
    ConfigurationChanged,
    FollowerHealth,
    RefusalEnded,
    Refused,
    Removed,
    RestoreProgress,
    RoleChanged,
    SnapshotFailed,
    SpaceChanged,
    StorageFault,
)
from quorate.raft.features import BASE_LEVEL, MIN_LEVEL
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message

from .advice import ADD_AGAIN, NEVER_JOINED, ONE_AWAY, REMOVED, SLOW, on_refusal

SLOW_RESTORE_BYTES = 4 << 20

_OBSERVED = {"debug": DEBUG, "trace": TRACE, "info": INFO}
_WORDS = re.compile(r"(?<!^)(?=[A-Z])")


class EventLog:
    """Logs the events of a node; an `Observer`.

    Args:
        level: one of `options.LOG_LEVELS`.
        problem: returns why a member is unreachable; empty if it is reachable.
        spelled: see `Settings.spelled`.
        has_acknowledged: returns whether a follower has acknowledged any entry to this leader.

    Attributes:
        level: the most detailed event level to observe.
    """

    def __init__(
        self,
        level: str,
        problem: Callable[[str], str] = lambda id: "",
        directory: object = "",
        spelled: Callable[[str], str] = str,
        has_acknowledged: Callable[[str], bool] = lambda id: False,
    ) -> None:
        self._has_acknowledged = has_acknowledged
        self._spelled = spelled
        self._directory = directory
        self._problem = problem
        self._level = BASE_LEVEL  # no event reports the level that the stored log has, so it may be an old one
        self._missed_levels: dict[str, int] = {}  # the feature level that came into force without each member
        self._stuck: set[str] = set()  # the followers that this leader has warned of
        self._members = ""  # the membership, as last logged
        self._logged_campaign_events: set[object] = set()  # campaign events logged since the last known leader
        self.set_level(level)

    def set_level(self, level: str) -> None:
        """Set the event level to the one that the given log level requires."""
        self.level = _OBSERVED.get(level, ESSENTIAL)

    def observe(self, event: object, trace_id: str = "") -> None:
        """Log an event: as a sentence if an operator may have to act, else as its name and fields.

        Args:
            trace_id: the trace that the event belongs to; empty for none.
        """
        kind = type(event)
        if kind is SnapshotFailed:
            return  # already logged by the supervisor, with the source location in the state machine
        fields = {name: getattr(event, name) for name in getattr(kind, "FIELDS", ()) if name != "node"}
        extra = {name: value if isinstance(value, int) else _shown(value) for name, value in fields.items()}
        if trace_id:
            extra["trace_id"] = trace_id
        severity, text = self._for_operators(event) or (_severity(event), _named(kind, fields))
        if severity == "INFO" and not self._is_worth_logging(event):
            severity = "DEBUG"
        logger.bind(event=kind.__name__, **extra).log(severity, "{}", text)
        self._follow_late_members(event)

    def _follow_late_members(self, event: object) -> None:
        """Record which level each late member has missed, and warn again if that outdates the advice."""
        match event:
            case FollowerHealth(stuck=True):
                self._stuck.add(event.follower)
            case FollowerHealth():
                self._stuck.discard(event.follower)
            case RoleChanged():
                self._stuck.clear()
            case ConfigurationChanged(configuration=known):
                is_forced = self._level < MIN_LEVEL == known.feature_level  # see `raft.features.Upgrade`
                self._level = known.feature_level
                for id in known.members:
                    if (is_forced or not known.has_joined(id)) and self._missed_levels.get(id) != known.feature_level:
                        self._missed_levels[id] = known.feature_level
                        if id in self._stuck:
                            self.observe(FollowerHealth(event.node, id, True))

    def _for_operators(self, event: object) -> tuple[str, str] | None:
        """Return the severity and description of an event that matters to operators; None for any other event."""
        match event:
            case StorageFault():
                which = f" of {self._directory}" if self._directory else ""
                return "ERROR", f"the storage{which} has failed, and the node stops: {event.reason}"
            case Refused():
                return "ERROR", self._spelled(on_refusal(event))
            case RefusalEnded():
                return "INFO", "no longer refused; it takes part in bootstrapping the cluster"
            case Removed():
                return "WARNING", f"{event.by} says: {self._spelled(REMOVED)}"
            case AcknowledgedLost(replace=True):
                return (
                    "ERROR",
                    f"{event.follower} has lost entries that it had acknowledged; {self._spelled(ADD_AGAIN)}",
                )
            case AcknowledgedLost():
                return "WARNING", f"{event.follower} has lost entries that it had acknowledged; resending them"
            case FollowerHealth(stuck=True):
                away = self._problem(event.follower)
                advice = (ONE_AWAY if away else SLOW) + self._release_advice(event.follower)
                return "WARNING", f"{event.follower} {away or 'makes no progress'}; {advice}"
            case FollowerHealth():
                return "INFO", f"{event.follower} makes progress again"
            case SpaceChanged(full=True):
                where = f" for {self._directory}" if self._directory else ""
                return "WARNING", f"the disk is full; free some space{where}, or this member will soon refuse commands"
            case SpaceChanged():
                return "INFO", "the disk has space again"
        return None

    def _release_advice(self, member: str) -> str:
        """Return the advice to upgrade a member, if the feature level rose without it; otherwise "".

        With an older release, the member may be unable to read the leader's messages, so it cannot log this itself.
        """
        # Having joined proves nothing: the leader can read an older release's messages, and binds its id.
        level = self._missed_levels.get(member, BASE_LEVEL)
        return "" if level == BASE_LEVEL or self._has_acknowledged(member) else NEVER_JOINED.format(level)

    def _is_worth_logging(self, event: object) -> bool:
        """Return whether an event is worth logging at INFO; a leaderless member campaigns repeatedly."""
        match event:
            case ConfigurationChanged():
                earlier, self._members = self._members, _shown(event.configuration)
                return self._members != earlier  # skip changes to member details only, as at bootstrap
            case RestoreProgress():
                return event.size_bytes >= SLOW_RESTORE_BYTES  # a canary may restore a small state every second
            case RoleChanged(leader=None):
                return False  # the campaign or the loss of leadership is logged instead
            case RoleChanged():
                self._logged_campaign_events.clear()
            case CampaignBegun(kind=what) | CampaignLost(reason=what):
                is_news = what not in self._logged_campaign_events
                self._logged_campaign_events.add(what)
                return is_news
        return True


def _severity(event: object) -> str:
    level = getattr(event, "level", ESSENTIAL)
    return "INFO" if level <= INFO else "DEBUG" if level == DEBUG else "TRACE"


def _named(kind: type, fields: dict[str, object]) -> str:
    """Return an event's readable name and its fields, omitting the node id, which every line already has."""
    what = _WORDS.sub(" ", kind.__name__).lower()
    return f"{what}: {', '.join(f'{name} {_shown(value)}' for name, value in fields.items() if value != '')}"


def _shown(value: object) -> str:
    if isinstance(value, Configuration):
        parts = [(part, getattr(value, part)) for part in ("voters", "outgoing", "learners", "witnesses")]
        return ", ".join(f"{part} {' '.join(ids)}" for part, ids in parts if ids)
    if isinstance(value, tuple):
        return " ".join(str(part) for part in value) or "none"
    if isinstance(value, Message):
        parts = redacted(value)
        return " ".join((str(parts.pop("kind")), *(f"{name}={part}" for name, part in parts.items())))
    return "none" if value is None else str(redacted(value))
