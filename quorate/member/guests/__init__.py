"""Guests: processes that use a cluster without being part of it (ADR 0021).

A guest is an attached process that never takes over. On a host without a member, its pipe leads to another host's:
`search` finds one, `visit` has both ends of that pipe, and `sockets` carries it.
"""
