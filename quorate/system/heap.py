"""What the interpreter's version does to its heap."""

import gc

_MAX_IMMORTALS = 1000  # Python 3.12 starts with a few hundred frozen objects


def has_frozen_objects() -> bool:
    """Whether anything has called `gc.freeze`."""
    return gc.get_freeze_count() > _MAX_IMMORTALS
