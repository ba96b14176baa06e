"""A member's optional HTTP port: health checks, status, metrics and the live page. Start reading at `server.py`."""
