"""A back end for Django's tasks framework. Each task is one job of a work queue."""

from .backend import Tasks

__all__ = ["Tasks"]
