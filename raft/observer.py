"""Alias of `quorate.events`, as documented in version 0.1. It must work even if it is the first import."""

from .events.observer import *  # noqa: F403
