"""Measures what transactions cost, compared with a checkout that has none."""
