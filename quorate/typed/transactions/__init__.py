"""Runs each command and query as a transaction."""
