"""Debugging aids: a member's recent events, its internal state, and event loop stalls."""
