"""Shared code for the commands that read or write backups: `-` for the standard streams, and cleanup on signals."""

from __future__ import annotations

import json
import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from typing import BinaryIO, NoReturn

import click

from actors.storage.backup_file import BackupFile
from quorate.cli.path_type import PathType

from .offline import UNUSABLE, end, say

# A string, because `Path("./-")`, the way to name a file called "-", equals `Path("-")`.
FILE_OR_DASH = PathType(str, dir_okay=False, allow_dash=True)


def backup_input(name: str) -> Path | BinaryIO:
    """Return the path of a backup to read, or standard input for "-"."""
    if name != "-":
        return Path(name)
    if sys.stdin is None or sys.stdin.isatty():
        end(UNUSABLE, "standard input is a terminal or closed; pipe a backup into it, or name a file")
    return sys.stdin.buffer


@contextmanager
def backup_output(name: str) -> Iterator[Path | BinaryIO]:
    """Yield the path of a backup to write, or standard output for "-"; everything printed then goes to stderr."""
    if name != "-":
        if is_stdout(name):  # with --force, the backup would replace a link such as /dev/stdout
            end(UNUSABLE, f"{name} is standard output; give - as the file to write the backup there")
        yield Path(name)
        return
    if sys.stdout is None or sys.stdout.isatty():
        end(UNUSABLE, "standard output is a terminal or closed; redirect it to a pipe or a file, or name a file")
    # Bypass the buffer: at exit Python would flush it, and block or fail if the pipe is full or broken.
    stream = getattr(sys.stdout.buffer, "raw", sys.stdout.buffer)
    with redirect_stdout(sys.stderr):
        yield stream


def is_stdout(name: str) -> bool:
    """Whether a path leads to the same file as standard output."""
    try:
        return sys.stdout is not None and os.path.samestat(os.stat(name), os.fstat(sys.stdout.fileno()))
    except (OSError, ValueError):  # there is no such file, or stdout has no descriptor
        return False


@contextmanager
def clean_up_on_signals() -> Iterator[None]:
    """Turn SIGTERM and SIGHUP into `SystemExit`, so that temporary files are deleted as they are after Ctrl-C."""
    is_main = threading.current_thread() is threading.main_thread()
    # A signal that is ignored, as SIGHUP is under nohup, stays ignored.
    numbers = [each for each in (signal.SIGTERM, signal.SIGHUP) if is_main and signal.getsignal(each) == signal.SIG_DFL]

    def stop(number: int, _frame: object) -> NoReturn:
        for each in numbers:
            signal.signal(each, lambda *_: None)  # a second signal must not interrupt the cleanup
        sys.exit(128 + number)

    try:
        for each in numbers:
            signal.signal(each, stop)
        yield
    finally:
        for each in numbers:
            signal.signal(each, signal.SIG_DFL)


def print_backup(backup: BackupFile, as_json: bool, verdict: str = "") -> None:
    """Print the details of a complete backup."""
    if as_json:
        click.echo(json.dumps({"ok": True, **backup.as_object()}))
    else:
        say(f"{backup.file}: {verdict}entry {backup.snapshot.index:,}, {backup.size_bytes:,} bytes")
