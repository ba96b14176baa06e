"""The name of `quorate.events` in the manual of version 0.1; it must work even if nothing else was imported."""

from .events.observer import *  # noqa: F403
