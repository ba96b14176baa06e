"""Actors on gevent's event loop: inboxes, timers, Ctrl-C, and the event loop as clients use it."""
