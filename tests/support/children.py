"""Child processes that tests can wait for and read from without blocking other greenlets.

They use the standard library's `subprocess`, because gevent's reaps the exit codes of all children of the process.
"""

import subprocess

from gevent.fileobject import FileObject

from tests.support.waiting import until

PIPE, DEVNULL = subprocess.PIPE, subprocess.DEVNULL


class Child:
    """A child process; the settings are those of `subprocess.Popen`."""

    def __init__(self, command, **settings):
        self._process = process = subprocess.Popen(command, bufsize=0, **settings)
        self.stdin = process.stdin and FileObject(process.stdin, "wb")
        self.stdout = process.stdout and FileObject(process.stdout, "rb")
        self.stderr = process.stderr and FileObject(process.stderr, "rb")
        self.send_signal, self.kill = process.send_signal, process.kill

    def wait(self, timeout=30):
        """Its exit code."""
        until(lambda: self._process.poll() is not None, timeout=timeout)
        return self._process.returncode
