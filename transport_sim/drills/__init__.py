"""Drills: short, partly scripted runs that follow a random run, for what its cluster cannot reach or judge."""
