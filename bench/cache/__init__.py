"""Compares the Django cache with Django's Redis back end, and measures what its defaults cost."""
