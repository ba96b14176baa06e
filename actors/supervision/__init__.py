"""One member as a gevent actor (`node.py`), and the supervisor that starts and stops it."""
