"""Raft members as gevent actors: the runtime on CPython, supervision, disks, client sessions and telemetry.

Start reading at `supervision/node.py`, which assembles one member.
"""
