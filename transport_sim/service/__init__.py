"""Runs with workloads: a service whose hosts have worker processes, which share the shipped embedded member.

Start with `workload.py`, which says how to add a workload, and `service.py`, which has the step loop.
"""
