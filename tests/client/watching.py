"""Collects the events of a watch in the background."""

import gevent


class Collector:
    """Takes events in a greenlet of its own."""

    def __init__(self, watch):
        self.events = []
        self._watch = watch
        self._greenlet = gevent.spawn(self._run)

    def _run(self):
        for event in self._watch:
            self.events.append(event)

    @property
    def ended(self):
        return self._greenlet.ready()

    def close(self):
        self._watch.close()
        self._greenlet.join(5)
