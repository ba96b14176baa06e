"""The `quorate` command, which also runs as `python -m quorate`."""

from __future__ import annotations

import os
import signal
import sys

from .cli.lost_signals import raising_lost_signals
from .cli.standard_error import set_up
from .system import signals, streams

INTERRUPTED = 130  # the shell's exit code for Ctrl-C


def main() -> None:
    """Run the command line; the entry point of the installed command."""
    os.environ.pop("GEVENT_LOOP", None)  # ignore a value set for other programs: members need libev
    streams.make_output_portable()
    if sys.argv[1:2] == ["serve"]:
        set_up()
        # The imports are slow, so block these signals until the daemon has installed its handlers.
        signals.block(signals.HANGUP)
        if signals.drops_unhandled():
            signals.block([signal.SIGTERM])
    elif sys.argv[1:2] == ["gateway"]:
        set_up()
    try:
        with raising_lost_signals():
            from .cli.main import main as run

            run()
    except KeyboardInterrupt:
        sys.stderr.write("quorate: interrupted\n")
        sys.exit(INTERRUPTED)


if __name__ == "__main__":
    main()
