"""Something done in a forked process, as `multiprocessing` does on Linux before Python 3.14."""

import os
import signal

from gevent.socket import wait_read

HANGS_S = 20


def in_a_fork(action):
    """What an action returns in a forked process, as text, or the error it raises; empty when it hangs.

    The greenlets of this process run meanwhile, so that its clusters can be asked.
    """
    read, write = os.pipe()
    pid = os.fork()
    if not pid:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(HANGS_S)
        try:
            outcome = repr(action())
        except BaseException as error:
            outcome = f"{type(error).__name__}: {error}"
        os.write(write, outcome.encode())
        os._exit(0)
    os.close(write)
    try:
        wait_read(read)
        return os.read(read, 65536).decode()
    finally:
        os.close(read)
        os.waitpid(pid, 0)
