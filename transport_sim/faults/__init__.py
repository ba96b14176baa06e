"""The faults of a run, and when they are injected."""
