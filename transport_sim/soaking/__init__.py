"""Runs many seeds in parallel, either a fixed range or until stopped."""
