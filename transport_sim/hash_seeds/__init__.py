"""Replays a run's commands under other hash seeds, to find machines that depend on the iteration order of sets."""
