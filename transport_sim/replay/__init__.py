"""Replays recorded runs and shrinks failing ones."""
