"""A cluster member inside the user's program: the daemon's own parts, on the process's background thread.

Start reading at `member.py`. `lifecycle.py` starts and stops the parts, and `settings.py` turns keywords into settings.
"""
