"""Exhaustive exploration: runs the real core through every event ordering within small bounds (see docs/adr/0026).

Start reading at `member.py` (the steps of one member), then `world.py` (a *world* is a global state: all members plus
the network) and `walk.py` (the search, which visits every world once).
"""
