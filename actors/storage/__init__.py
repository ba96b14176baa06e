"""Stable storage for members: in memory or in a data directory, with backup and restore."""
