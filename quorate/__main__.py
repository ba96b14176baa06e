"""The command `quorate`. `python -m quorate` is the same."""

from __future__ import annotations

import os
import signal
import sys

from .cli.standard_error import set_up

INTERRUPTED = 130  # the exit code of shells for Ctrl-C


def main() -> None:
    """Run the command line; the entry point of the installed command."""
    os.environ.pop("GEVENT_LOOP", None)  # meant for other programs: members run on libev only
    if sys.argv[1:2] == ["serve"]:
        set_up()
        # The imports take a while. The daemon gets these signals when it listens to them.
        signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGHUP,))
        if os.getpid() == 1:  # the first process of a container, to which SIGTERM would be lost
            signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGTERM,))
    try:
        from .cli.main import main as run
    except KeyboardInterrupt:
        sys.stderr.write("quorate: interrupted\n")
        sys.exit(INTERRUPTED)
    run()


if __name__ == "__main__":
    main()
