"""Writes traces: a file appears under its name only when it is complete."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from raft.errors import PortableError
from transport_sim.whole_file import check_replaceable, replacing

from .recording import Line


class UnwritableTrace(PortableError):
    """A trace cannot be written to `path`; `problem` is the system's error message."""

    def __init__(self, path: Path, problem: str) -> None:
        super().__init__(f"{path}: cannot be written: {problem}; name another file, or free space")
        self.path = path
        self.problem = problem


@contextmanager
def trace_file(path: Path) -> Iterator[Callable[[Line], None]]:
    """Yield a function that writes one line of a trace. On exit, `path` is replaced atomically.

    The function never raises, because the error would be attributed to the run. Errors are raised on exit.

    Raises:
        UnwritableTrace: the file cannot be written.
    """
    problems: list[OSError] = []
    try:
        with replacing(path) as stream:

            def write(line: Line) -> None:
                if problems:
                    return
                try:
                    stream.write(json.dumps(line, separators=(",", ":")) + "\n")
                except OSError as error:
                    problems.append(error)

            yield write
            if problems:
                raise problems[0]
    except OSError as error:
        raise UnwritableTrace(path, error.strerror or str(error)) from error


def check_writable(path: Path) -> None:
    """Raise `UnwritableTrace` if the trace file is not writable, to fail before a long run. Writes nothing."""
    try:
        check_replaceable(path)
        descriptor, file = tempfile.mkstemp(dir=path.parent)
        os.close(descriptor)
        os.unlink(file)
    except OSError as error:
        raise UnwritableTrace(path, error.strerror or str(error)) from error
