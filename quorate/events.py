"""The events that an observer receives, one class for each kind, and the levels that filter them.

An event's `level` is `ESSENTIAL`, `INFO`, `DEBUG` or `TRACE`, and `FIELDS` names its attributes.
"""

from quorate.raft.events import observer as _observer
from quorate.raft.events.observer import *  # noqa: F403

TYPE_CHECKING = False
if not TYPE_CHECKING:
    __all__ = ["DEBUG", "ESSENTIAL", "INFO", "TRACE", "Event"]  # noqa: F405
    __all__ += [event.__name__ for event in _observer.EVENTS]
