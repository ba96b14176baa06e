"""Real Django projects, with their commands and servers as processes."""

import os
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from textwrap import dedent

import httpx

from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports
from tests.support.timeouts import run
from tests.support.waiting import until

WITHIN_S = 60


def start_project(folder):
    command = [sys.executable, "-m", "django", "startproject", "mysite", folder]
    subprocess.run(command, env=CLEAN_ENV, check=True)
    return folder


class Project:
    """A copy of a new project. The keywords of its methods are environment variables."""

    def __init__(self, original, folder, cleanup):
        self.folder = shutil.copytree(original, folder / "project")
        self.temporary = folder / "tmp"
        self.temporary.mkdir()
        self.environment = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT), "TMPDIR": str(self.temporary)}
        self.environment |= {"DJANGO_SETTINGS_MODULE": "mysite.settings", "PYTHONUNBUFFERED": "1"}
        self._cleanup = cleanup
        self.append("shop/__init__.py", "")
        self.configure('INSTALLED_APPS += ["shop"]')

    def append(self, name, text):
        """Add to a file, or create it."""
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a", encoding="utf-8") as file:
            file.write(f"{dedent(text)}\n")

    def configure(self, text):
        self.append("mysite/settings.py", text)

    def python(self, *arguments, status=0, **variables):
        """Run Python in the project, and return all that it has printed."""
        done = run([sys.executable, *arguments], WITHIN_S, self.environment | variables, self.folder)
        output = done.stdout + done.stderr
        assert done.returncode == status, output
        return output

    def manage(self, *arguments, **keywords):
        return self.python("manage.py", *arguments, **keywords)

    def shell(self, code, **keywords):
        return self.manage("shell", "--no-imports", "--command", dedent(code), **keywords)

    def start(self, arguments, **variables):
        """Start Python in the project, until the end of the test. `{port}` in its arguments becomes a free port."""
        return Server(arguments, self.folder, self.environment | variables, self._cleanup)


class Server:
    """A process with a process group of its own, except on Windows."""

    def __init__(self, arguments, folder, environment, cleanup):
        (port,) = free_ports(1)
        self._log = folder.parent / f"{port}.log"
        command = [sys.executable, *shlex.split(arguments.format(port=port))]
        if sys.platform == "win32":
            # Bypass the virtual environment's launcher, so that the pid is the server's.
            options = {"executable": sys._base_executable, "env": environment | {"__PYVENV_LAUNCHER__": sys.executable}}
        else:
            options = {"process_group": 0, "env": environment}
        with self._log.open("w") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.process = subprocess.Popen(command, cwd=folder, **options, **streams)
        cleanup.callback(lambda: print(self.log))
        cleanup.callback(self.kill)
        options = {"timeout": WITHIN_S, "headers": {"Connection": "close"}, "trust_env": False}
        self.http = cleanup.enter_context(httpx.Client(base_url=f"http://127.0.0.1:{port}", **options))

    @property
    def log(self):
        return self._log.read_text(encoding="locale")

    def until(self, condition, what):
        """Wait for a condition, but fail at once if the process exits."""

        def check():
            assert self.process.poll() is None, "the server has exited"
            assert "in thread django-main-thread" not in self.log, "runserver has failed, and waits for an edit"
            return condition()

        return until(check, what, WITHIN_S)

    def get(self, path):
        """Send a request, as soon as the server listens."""

        def send():
            with suppress(httpx.ConnectError):
                return self.http.get(path)

        return self.until(send, "for the server to listen")

    def wait(self):
        until(lambda: self.process.poll() is not None, "for the server to exit", WITHIN_S)
        return self.process.returncode

    def kill(self):
        if sys.platform == "win32":
            self.process.kill()
        else:
            with suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
