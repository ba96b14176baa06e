"""The gevent actor runtime: inboxes, timers, Ctrl-C handling, and the event loop interface for clients."""
