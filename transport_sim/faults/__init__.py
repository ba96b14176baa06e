"""The faults that a run injects, and their timing."""

from .kinds import FAULTS, KINDS, parse_kinds

__all__ = ["FAULTS", "KINDS", "parse_kinds"]
