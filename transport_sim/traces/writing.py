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
    """A trace cannot be written.

    Attributes:
        path: the file.
        problem: the system's error message.
    """

    def __init__(self, path: Path, problem: str) -> None:
        super().__init__(f"{path}: cannot be written: {problem}; name another file, or free space")
        self.path = path
        self.problem = problem


@contextmanager
def trace_file(path: Path) -> Iterator[Callable[[Line], None]]:
    """Write a trace: yield a function that takes its lines, and give the file its name at the end.

    The function raises nothing, because it is called during a run, to which an error would be attributed. Errors are
    raised at the end.

    Args:
        path: the file; an existing one is replaced.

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
    """Check that a trace can be written, before a long operation.

    Args:
        path: the file; it is not touched.

    Raises:
        UnwritableTrace: it cannot be written.
    """
    try:
        check_replaceable(path)
        descriptor, file = tempfile.mkstemp(dir=path.parent)
        os.close(descriptor)
        os.unlink(file)
    except OSError as error:
        raise UnwritableTrace(path, error.strerror or str(error)) from error
