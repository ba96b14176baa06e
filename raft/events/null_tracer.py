"""Stands in for a `Tracer` while a node has no observer, so that a board need not load the events."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node
    from .observer import Event


class NullTracer:
    """Ignores all events, until `listen` is called.

    Args:
        node: the node, whose tracer `listen` replaces.

    Attributes:
        level, traces, events: as in `Tracer`.
    """

    def __init__(self, node: "Node") -> None:
        self._node = node
        self.level = 0
        self.traces = False
        self.events: "list[Event]" = []

    def listen(self, level: "int | None") -> None:
        """Create events up to a level from now on; see `Tracer.listen`."""
        if level is not None:
            from .tracer import Tracer

            self._node.tracer = Tracer(self._node)
            self._node.tracer.listen(level)

    def take(self) -> "list[Event]":
        return self.events

    def _ignore(self, a: object = None, b: object = None, c: object = None, d: object = None) -> None:
        """Do nothing. Takes no `*args`, for which MicroPython would allocate a tuple on each call."""

    role_changed = configuration_changed = refused = refusal_ended = removed = follower_health = space_changed = _ignore
    acknowledged_lost = storage_failed = snapshot_failed = campaign_begun = campaign_won = gave_up = _ignore
    transfer_begun = transfer_ended = snapshot_taken = snapshot_offered = download_begun = download_refused = _ignore
    snapshot_installed = restore_progress = change_begun = caught_up = change_ended = feature_level_raised = _ignore
    dropped = vote_answered = committed = applied = read_served = write_begun = write_completed = truncated = _ignore
    received = sent = _ignore
