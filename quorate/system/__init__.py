"""The only package that knows which operating system this is. Each module covers one subject for all systems.

Where a system or a file system lacks a call, or refuses it at run time, a function falls back or raises a clear error.
"""
