"""Benchmarks for Quorate's developers; not installed with the package."""
