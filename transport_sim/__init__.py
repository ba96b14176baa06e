"""A deterministic simulator: the real core and the real actors under virtual time and faults, checked at every event.

Start reading at `simulation.py`. docs/simulate.md explains how to test your own state machine and clients.
"""
