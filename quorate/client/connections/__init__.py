"""Connections to the members, in the client protocol."""
