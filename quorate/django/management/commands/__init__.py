"""The commands that Quorate adds to `manage.py`."""
