"""What `quorate serve` adds to a member's runtime: a process of its own, with signals, systemd, a log and exit codes.

Start reading at `service.py`. The member itself is built in `quorate.runtime`.
"""
