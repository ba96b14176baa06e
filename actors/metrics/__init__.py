"""Metrics: `catalogue.py` defines them, sources provide their values, and sinks export them."""
