"""A member as a process of its own: settings, the node with its ports, start and shutdown, and HTTP.

Start reading at `service.py`, which starts and stops a daemon; `member.py` shows its parts.
"""
