"""Guests: processes that use a cluster without being part of it (ADR 0021).

A guest works like an attached process (see `sharing/`), except that it never takes the member over. If its host has a
member, it attaches to that. Otherwise it connects to a member on another host: `search.py` finds one, `visit.py` has
both ends of the connection, and `sockets.py` carries it over ZeroMQ. `stand_in.py` is the exception to the rule: a
guest that runs its host's member while no server is up.
"""
