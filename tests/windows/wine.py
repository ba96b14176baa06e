"""A Windows machine for one test: a Wine prefix with a server of its own.

    C:  the test's files
    P:  the Python that `fetch` has installed, with the libraries
    Q:  a virtual environment with Quorate's wheel; see `installation.py`

No drive leads to the rest of Linux's files, so programs see neither the checkout nor /proc.

If a program is killed in the middle of a `select`, Wine 8's server may keep its sockets open for good. So a program
that must listen on the same port after a kill gets a machine of its own, which is rebooted in between.
"""

import os
import select
import shutil
import subprocess
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path, PureWindowsPath
from tempfile import TemporaryDirectory

from tests.support.daemons import CHECKOUT
from tests.support.waiting import until

FETCHED = CHECKOUT / ".windows"
SCRIPTS = PureWindowsPath("Q:/venv/Scripts")
WITHIN_S = 120
DISABLED = (
    *("mscoree", "mshtml", "winedbg.exe", "winemenubuilder.exe"),  # they need a desktop
    "mountmgr.sys",  # it slows every `stat` down
)
# The first program starts Wine's services, which would keep its pipes open.
REBOOT = f"wineserver --kill; wineserver --wait; wineserver --persistent={WITHIN_S} && wine cmd /c exit"


@contextmanager
def booted(prefix, installation):
    """Yield a `Wine`, and afterwards end all its processes."""
    with ExitStack() as cleanup:
        wine = Wine(prefix, {"C:": prefix / "drive_c", "P:": FETCHED / "python", "Q:": installation}, cleanup)
        wine.boot()
        yield wine


class Wine:
    """Runs Windows programs, in `folder`. An argument that is a `Path` is translated."""

    def __init__(self, prefix, drives, cleanup):
        self._prefix = prefix
        self._drives = drives
        self._cleanup = cleanup
        self._processes = []
        self.folder = drives["C:"] / "my project"
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(prefix),
            "LANG": "C.UTF-8",  # for the names of files; the locale's encoding is cp1252 all the same
            "TMPDIR": cleanup.enter_context(TemporaryDirectory()),  # for the server's socket
            "WINEPREFIX": str(prefix),
            "WINEDEBUG": "-all",
            "WINEDLLOVERRIDES": ",".join(DISABLED) + "=",
            "WINEPATH": rf"{SCRIPTS};P:\Library\bin",
        }

    def boot(self):
        self._create_prefix()
        self._cleanup.callback(self._shut_down)
        self.reboot()

    def reboot(self):
        """End all programs, and start a new server."""
        self._control("sh", "-c", REBOOT).check_returncode()

    def neighbour(self, name):
        """Boot another machine with the same drives."""
        wine = Wine(self._prefix.with_name(name), self._drives, self._cleanup)
        wine.boot()
        return wine

    def path(self, path):
        """Return the name that Windows has for a file."""
        for drive, root in self._drives.items():
            if path.is_relative_to(root):
                return str(PureWindowsPath(drive, "/", path.relative_to(root)))
        raise ValueError(f"Windows cannot see {path}: copy it into `wine.folder`")

    def start(self, program, *arguments, folder=None, **variables):
        """Start `python`, `quorate` or the program at a Windows path, with further environment variables."""
        command = [SCRIPTS.joinpath(program).with_suffix(".exe"), *arguments]  # Wine searches in a process of its own
        words = [self.path(word) if isinstance(word, Path) else str(word) for word in command]
        process = Process(["wine", *words], folder or self.folder, self.environment | variables)
        self._processes.append(process)
        return process

    def run(self, *command, status=0, timeout=WITHIN_S, **keywords):
        """Run a program to its end, and return its standard output."""
        process = self.start(*command, **keywords)
        assert process.wait(timeout) == status, process.output + process.errors
        return process.output

    def python(self, *arguments, **keywords):
        """Like `run`, for a Python that can also import `tests` and `examples`."""
        return self.run("python", *arguments, PYTHONPATH=r"Q:\checkout", **keywords)

    def _create_prefix(self):
        original = FETCHED / "prefix"
        ignore = shutil.ignore_patterns("dosdevices", "windows", "wineserver", "Program Files*")
        shutil.copytree(original, self._prefix, symlinks=True, ignore=ignore)
        (self._prefix / "drive_c/windows").symlink_to(original / "drive_c/windows")  # 700 MB
        (self._prefix / "dosdevices").mkdir()
        for drive, root in self._drives.items():
            (self._prefix / "dosdevices" / drive.lower()).symlink_to(root)
        self.folder.mkdir(exist_ok=True)

    def _shut_down(self):
        self._control("wineserver", "--kill")
        self._control("wineserver", "--wait")
        for process in self._processes:
            process.kill()
            print(process.errors, end="")  # pytest shows it if the test has failed

    def _control(self, *command):
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
        return subprocess.run(command, cwd=self.folder, env=self.environment, timeout=WITHIN_S, **streams)


class Process:
    """A Windows program. Its streams are pipes, because Python does not start with a file that Linux has opened."""

    def __init__(self, command, folder, environment):
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        self._process = subprocess.Popen(command, cwd=folder, env=environment, bufsize=0, **pipes)
        self._output = Reader(self._process.stdout)
        self._errors = Reader(self._process.stderr)

    @property
    def output(self):
        return self._output.text

    @property
    def errors(self):
        return self._errors.text

    def ask(self, line):
        """Type a line, and return the next one that the program prints."""
        known = len(self.output)
        self._process.stdin.write(f"{line}\n".encode())
        until(lambda: "\n" in self.output[known:] or self._has_ended(), f"for the answer to {line}", WITHIN_S)
        assert self.output[known:], self.errors
        return self.output[known:].strip()

    def wait(self, timeout=WITHIN_S):
        """End the input, wait for the program, and return its exit code. Other processes may keep its pipes open."""
        self._process.stdin.close()
        until(self._has_ended, lambda: f"for {self._process.args}:\n{self.output}{self.errors}", timeout)
        return self._process.returncode

    def kill(self):
        """Kill the program, unless it has ended."""
        self._process.kill()
        until(lambda: not self._output.is_alive(), "for Python to die with its launcher", WITHIN_S)
        self.wait()

    def _has_ended(self):
        return self._process.poll() is not None


class Reader(threading.Thread):
    """Empties a pipe until all its writers have closed it."""

    def __init__(self, pipe):
        super().__init__(daemon=True)
        os.set_blocking(pipe.fileno(), False)
        self._pipe = pipe
        self._data = bytearray()
        self._lock = threading.Lock()
        self.start()

    @property
    def text(self):
        """All that has been written so far."""
        self._read()
        return self._data.decode(errors="replace").replace("\r\n", "\n")

    def run(self):
        while self._read() != b"":
            select.select([self._pipe], [], [])
        with self._lock:
            self._pipe.close()

    def _read(self):
        with self._lock:
            data = b"" if self._pipe.closed else self._pipe.read()  # None if the pipe is empty but open
            self._data += data or b""
            return data
