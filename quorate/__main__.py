"""The `quorate` command, which also runs as `python -m quorate`."""

from __future__ import annotations

import os
import signal
import sys

from .cli.lost_signals import raising_lost_signals
from .cli.standard_error import set_up

INTERRUPTED = 130  # the shell's exit code for Ctrl-C


def main() -> None:
    """Run the command line; the entry point of the installed command."""
    os.environ.pop("GEVENT_LOOP", None)  # ignore a value set for other programs: members need libev
    if sys.argv[1:2] == ["serve"]:
        set_up()
        # The imports are slow, so block these signals until the daemon has installed its handlers.
        signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGHUP,))
        if os.getpid() == 1:  # PID 1 in a container ignores SIGTERM until it has a handler
            signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGTERM,))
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
