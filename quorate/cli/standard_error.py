"""The command's stderr. A daemon's may be an unread pipe, a stopped terminal, a file on a full disk, or closed.

Output that cannot be written in time is silently dropped. Otherwise a daemon that fails to start could hang while
printing the error, or exit with the wrong code.
"""

from __future__ import annotations

import sys
from typing import Any

from quorate.system import streams

TIMEOUT_S = 2.0  # write timeout


def set_up() -> None:
    """Replace `sys.stderr` with a best-effort stream.

    Call this before opening any file, which could otherwise take descriptor 0, 1 or 2.
    """
    streams.make_stderr_best_effort(TIMEOUT_S)


def hide_secrets() -> None:
    """Mask secrets and tokens in everything that this process prints on `sys.stderr`, including tracebacks."""
    if sys.stderr is not None:
        sys.stderr = _Redacting(sys.stderr)


class _Redacting:
    buffer = None  # click would write to it directly if the encoding is ASCII

    def __init__(self, stream: Any) -> None:
        from quorate.actors.text import without_secrets  # not in `write`: a verbose import writes here too

        self._stream = stream
        self._masked = without_secrets

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        self._stream.write(self._masked(text))
        return len(text)
