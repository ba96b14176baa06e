"""The faults that a run injects, and their timing."""
