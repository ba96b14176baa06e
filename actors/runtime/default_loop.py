"""The default event loop for clients: gevent's."""

from typing import Any

from .loop import Loop


class _Gevent:
    """gevent's event loop, imported lazily: not every client runs on it."""

    def __getattr__(self, name: str) -> Any:
        from .gevent_loop import GeventLoop

        found = getattr(GeventLoop(), name)
        if name != "now_s":  # not cached: the clock may be replaced
            self.__dict__[name] = found
        return found


GEVENT: Loop = _Gevent()  # type: ignore[assignment]
