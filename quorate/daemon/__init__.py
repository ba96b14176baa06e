"""The member daemon: settings, the node and its ports, startup and shutdown, and HTTP.

Start reading at `service.py`, which starts and stops a daemon; `member.py` shows its parts.
"""
