"""Child processes that exchange objects with their parent, leave Ctrl-C to it, and exit when it does."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import traceback
import warnings
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from multiprocessing import connection
from multiprocessing.spawn import get_preparation_data
from time import sleep
from typing import NoReturn

if sys.platform == "win32":
    Pipe = connection.PipeConnection
else:
    Pipe = connection.Connection

Main = Callable[[Pipe, Pipe], None]
"""What a child runs, given the pipe from its parent and the pipe to it. If it raises, the exit code is 1."""

FORK_IS_SAFE = sys.platform not in ("darwin", "win32")  # the system libraries of macOS do not survive a fork

_PARENT_POLL_S = 0.2


@dataclass(frozen=True)
class Child:
    """A child process, and its parent's ends of the pipes."""

    process: subprocess.Popen[bytes] | _Fork
    reader: Pipe
    writer: Pipe

    def kill(self) -> None:
        """Kill the process, reap it and close the pipes."""
        self.process.kill()
        self.process.wait()
        self.reader.close()
        self.writer.close()


def spawn(main: Main, *, quiet: bool, variables: Mapping[str, str], import_main: bool) -> Child:
    """Run a module-level function in a new interpreter that has this one's `sys.path`.

    Args:
        quiet: discard the child's output.
        variables: additions to the child's environment.
        import_main: import `__main__` first, as `multiprocessing` does.
    """
    state = get_preparation_data("") if import_main else {}
    main_module = {key: value for key, value in state.items() if key.startswith("init_main")}
    program = (
        f"import sys; handles = [*map(int, sys.argv[1:])]; del sys.argv[1:]; sys.path[:] = {[*map(str, sys.path)]!r}; "
        f"from multiprocessing.spawn import prepare; prepare({main_module!r}); "
        f"from {__name__} import _run; from {main.__module__} import {main.__name__} as main; "
        f"_run(main, {quiet}, *handles)"
    )
    command = [sys.executable, *["-O"] * sys.flags.optimize, "-c", program]
    its_reader, writer = connection.Pipe(duplex=False)
    reader, its_writer = connection.Pipe(duplex=False)
    with its_reader, its_writer:
        process = _start(command, [its_reader.fileno(), its_writer.fileno()], {**os.environ, **variables}, quiet)
    return Child(process, reader, writer)


def fork(main: Main, *, quiet: bool) -> Child:
    """Run a function in a copy of this process. Needs `FORK_IS_SAFE`."""
    parent = os.getpid()
    its_reader, writer = connection.Pipe(duplex=False)
    reader, its_writer = connection.Pipe(duplex=False)
    with its_reader, its_writer:
        process = _Fork(lambda: _run(main, quiet, its_reader.fileno(), its_writer.fileno(), parent))
    return Child(process, reader, writer)


def wait(children: Sequence[Child], timeout_s: float | None) -> None:
    """Wait until one of the children has sent something or has exited."""
    connection.wait([child.reader for child in children], timeout_s)


def _start(command: list[str], pipes: list[int], environment: dict[str, str], quiet: bool) -> subprocess.Popen[bytes]:
    """Start a process that inherits the pipes. They become its arguments, followed by one for `_exit_with`.

    It gets its own process group, because Ctrl-C goes to the terminal's whole group.
    """
    output = subprocess.DEVNULL if quiet else None
    if sys.platform == "win32":
        import _winapi

        # In a virtual environment, we start a launcher. It passes the handles on, and its child dies with it.
        parent = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, os.getpid())
        handles = [*pipes, parent]
        try:
            for handle in handles:
                os.set_handle_inheritable(handle, True)
            return subprocess.Popen(
                [*command, *map(str, handles)],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=environment,
                startupinfo=subprocess.STARTUPINFO(lpAttributeList={"handle_list": handles}),
                creationflags=subprocess.CREATE_NEW_PROCESS_GROUP,
            )
        finally:
            _winapi.CloseHandle(parent)
    else:
        reader, writer = pipes
        return subprocess.Popen(
            [*command, "0", str(writer), str(os.getpid())],
            stdin=reader,  # if our own input is closed, the reader has its number already
            stdout=output,
            stderr=output,
            env=environment,
            pass_fds=[writer],
            process_group=0,
        )


class _Fork:
    """A forked process, with the two `Popen` methods that `Child` needs."""

    _pid: int

    def __init__(self, main: Callable[[], NoReturn]) -> None:
        self._code: int | None = None
        if sys.platform == "win32":
            raise NotImplementedError("Windows cannot fork")
        else:
            # Python warns that locks held by other threads stay locked in a fork. `main` must acquire none of those.
            with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
                self._pid = os.fork()
            if not self._pid:
                main()

    def kill(self) -> None:
        if sys.platform != "win32" and self._code is None:
            os.kill(self._pid, signal.SIGKILL)

    def wait(self) -> int:
        if self._code is None:
            self._code = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
        return self._code


def _run(main: Main, quiet: bool, reader: int, writer: int, parent: int) -> NoReturn:
    """Run a child. It exits with `os._exit`, so that a fork never runs its parent's cleanup handlers."""
    try:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        if sys.platform != "win32":
            reader = os.dup(reader)  # it may be the standard input, which is replaced next
        null = os.open(os.devnull, os.O_RDWR)
        for stream in range(3 if quiet else 1):
            os.dup2(null, stream)
        threading.Thread(target=_exit_with, args=(parent,), daemon=True).start()
        main(Pipe(reader), Pipe(writer))
        os._exit(0)
    except BaseException:
        if not quiet:
            traceback.print_exc()
    finally:
        os._exit(1)


def _exit_with(parent: int) -> None:
    """Exit once the parent is gone: if the parent was killed, nothing else would stop a child that hangs.

    `parent` is a process id, or a handle on Windows, where `getppid` never changes.
    """
    if sys.platform == "win32":
        connection.wait([parent])
    else:
        while os.getppid() == parent:
            sleep(_PARENT_POLL_S)
    os._exit(1)
