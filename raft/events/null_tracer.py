"""What a node has instead of a `Tracer` while nobody observes it, so that a board need not load the events."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node
    from .observer import Event


class NullTracer:
    """Ignores all events, until somebody listens.

    Args:
        node: the node, which receives a `Tracer` then.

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
        """Return no events."""
        return self.events

    def __getattr__(self, name: str):
        """Return what ignores an event, for any method of `Tracer`; the class keeps it for the next call."""
        if name.startswith("_"):
            raise AttributeError(name)
        setattr(NullTracer, name, staticmethod(_ignore))
        return _ignore


def _ignore(a: object = None, b: object = None, c: object = None, d: object = None) -> None:
    """Do nothing. Without a star: MicroPython would allocate a tuple for each call."""
