"""The cache back end: `backend` has Django's interface, and `entries` what it stores."""

from .backend import Cache

__all__ = ["Cache"]
