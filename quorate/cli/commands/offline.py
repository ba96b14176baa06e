"""Shared code for the commands that work on data directories: options, error handling and output."""

from __future__ import annotations

import json
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from typing import Any, BinaryIO, NoReturn, TypeVar

import click

from quorate.actors.lists import parts
from quorate.actors.machine import import_machine
from quorate.actors.storage.backup_file import BackupFile, DamagedBackup, FileIsThere
from quorate.actors.storage.real_disk import DirectoryInUse, ReadableDirectory
from quorate.actors.text import one_line
from quorate.cli.options import PathType
from quorate.cli.output import exit_with_error
from quorate.raft.errors import FatalError, InvalidConfig, ProgramTooOld
from quorate.raft.members.recovery import SKIPPED
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.errors import DamagedStorage, NewerFormat, NoDataDirectory, StorageError, WrongOwner
from quorate.raft.storage.identity import FILE as IDENTITY
from quorate.raft.storage.snapshots import PART
from quorate.system import signals
from quorate.system.paths import is_dir

DAMAGED = 1
UNUSABLE = 2

# Options

Command = TypeVar("Command", bound=Callable[..., Any])

DIRECTORY = PathType()
FILE = PathType(dir_okay=False)
FORCE = click.option("--force", is_flag=True, help="Replace FILE if it exists.")
GAP = click.option(
    "--gap",
    type=int,
    default=SKIPPED,
    metavar="N",
    help="Number of indexes and terms to skip; revisions and lease ids skip at least as many.  "
    f"[default and minimum: {SKIPPED:,}]",
)
HELP_ON_MACHINES = "as in --machine quorate:KeyValue, or --machine my_module:MyMachine"

# A string, because `Path("./-")`, the way to name a file called "-", equals `Path("-")`.
FILE_OR_DASH = PathType(str, dir_okay=False, allow_dash=True)


def imported_machine(context: click.Context, option: click.Parameter, name: str | None) -> Callable[[], Any] | None:
    """Return the class or function that an option or argument names."""
    if name is None:
        return None
    try:
        with redirect_stdout(sys.stderr):  # stdout may be about to carry a backup
            return import_machine(name)
    except InvalidConfig as error:
        raise click.BadParameter(f"{name!r}; it must be {error.bound}") from None


def machine_option(note: str) -> Callable[[Command], Command]:
    """Return the `--machine` option; `note` says when the option is needed."""
    return click.option(
        "--machine",
        metavar="MODULE:NAME",
        callback=imported_machine,
        help=f"The state machine of the cluster, {HELP_ON_MACHINES}; {note}.",
    )


def _members(context: click.Context, option: click.Parameter, text: str | None) -> dict[str, str] | None:
    """Return a dict from member id to address; the address is "" for a member that has none."""
    if text is None:
        return None
    members: dict[str, str] = {}
    for part in parts(text) or [""]:
        id, _, address = map(str.strip, part.partition("="))
        if not id:
            raise click.BadParameter(f"{text!r} has a member without an id; write n1,n2,n3 or n1=address,n2=address")
        if id in members:
            raise click.BadParameter(f"{id!r} is listed twice; member ids must be unique")
        members[id] = address
    return members


def members_option(text: str, required: bool) -> Callable[[Command], Command]:
    return click.option("--members", metavar="ID[=ADDRESS],…", callback=_members, required=required, help=text)


# Errors


@contextmanager
def opened(directory: Path) -> Iterator[ReadableDirectory]:
    """Open a data directory for reading; errors are handled as in `exit_on_read_error`."""
    disk = ReadableDirectory(directory)
    try:
        with exit_on_read_error(directory):
            yield disk
    finally:
        disk.close()


@contextmanager
def exit_on_read_error(directory: Path) -> Iterator[None]:
    """Exit if a data directory cannot be read: with code 1 if it is damaged, otherwise with code 2."""
    try:
        yield
    except DamagedStorage as error:
        end(DAMAGED, f"{directory}: {error}")
    except NewerFormat as error:
        end(UNUSABLE, explain_newer(directory / error.file, error))
    except (ProgramTooOld, WrongOwner) as error:
        end(UNUSABLE, f"{directory}: {error}")
    except (NoDataDirectory, FileNotFoundError, NotADirectoryError) as error:
        end(UNUSABLE, _no_data_directory(directory, error))
    except BrokenPipeError:
        raise  # the error is from stdout, not from the directory
    except OSError as error:
        end(UNUSABLE, f"{error.filename or directory}: {error.strerror or error}")
    except StorageError as error:
        end(UNUSABLE, f"{directory}: {error}")


@contextmanager
def exit_on_error(source: Path, target: Path, damaged: int = DAMAGED) -> Iterator[None]:
    """Exit on any error: with the code `damaged` if data is damaged, otherwise with code 2."""
    try:
        yield
    except DamagedBackup as error:
        end(damaged, str(error))
    except DamagedStorage as error:
        end(damaged, f"{source}: {error}")
    except NewerFormat as error:
        end(UNUSABLE, explain_newer(source if source.name == error.file else source / error.file, error))
    except ProgramTooOld as error:
        end(UNUSABLE, f"{source}: {error}")
    except FatalError as error:  # the stored data is inconsistent
        end(damaged, f"{source}: {error}")
    except NoDataDirectory as error:
        end(UNUSABLE, _no_data_directory(source, error))
    except FileIsThere as error:
        end(UNUSABLE, str(FileIsThere(error.file, "--force")))
    except (StorageError, InvalidConfig, DirectoryInUse) as error:
        end(UNUSABLE, str(error))
    except OSError as error:
        # `error.filename` is set when opening a file fails, but not when writing fails.
        place = Path(error.filename or target)
        end(UNUSABLE, f"{place.parent if place.name.endswith(PART) else place}: {error.strerror or error}")


def explain_newer(file: Path | str, error: NewerFormat) -> str:
    return str(NewerFormat(str(file), error.version, error.known))


def _no_data_directory(directory: Path, error: Exception) -> str:
    """Return the error message for a path that is not a data directory, suggesting a subdirectory that is."""
    members = sorted(file.parent for file in directory.glob(f"*/{IDENTITY}")) if is_dir(directory) else []
    if members:
        return f"{directory} is not a data directory, but contains some; choose one, such as {members[0]}"
    if isinstance(error, OSError):
        if is_dir(directory):
            return f"{error.filename}: {error.strerror}"
        return f"{directory}: {error.strerror}; give a node's data directory, such as data/n1"
    return f"{directory}: {error}"


def end(code: int, problem: str) -> NoReturn:
    """Print an error and exit."""
    exit_with_error(problem, code)


# Output


def say(text: str) -> None:
    """Print a line on stderr, escaping control characters that file names and contents may contain."""
    click.echo(one_line(text), err=True)


def print_cluster(directory: Path, snapshot: Snapshot, as_json: bool) -> None:
    """Print the id of a new cluster and its data directories."""
    places = [str(directory / node) for node in snapshot.configuration.members]
    if as_json:
        found = {"directories": places, "cluster": snapshot.configuration.cluster}
        click.echo(json.dumps({**found, "index": snapshot.index, "term": snapshot.term}))
    else:
        say(f"{', '.join(places)}: cluster {snapshot.configuration.cluster}, entry {snapshot.index:,}")


@contextmanager
def progress(what: str) -> Iterator[Callable[[int, int], Any]]:
    """Yield a callback taking (bytes done, bytes total), which draws a progress bar on a terminal."""
    from rich.progress import Progress

    from quorate.cli.console import plain_console  # imported lazily: it is slow to load

    console = plain_console(stderr=True)
    with Progress(console=console, transient=True, disable=not console.is_terminal) as bar:
        task = bar.add_task(what, total=None)
        shown = 0

        def told(done: int, of: int) -> None:
            nonlocal shown
            if (done - shown) * 100 >= of:  # drawing takes longer than most steps
                shown = done
                bar.update(task, completed=done, total=of)

        yield told


# Backups: `-` for standard output, and cleanup on signals.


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
    except OSError, ValueError:  # there is no such file, or stdout has no descriptor
        return False


@contextmanager
def clean_up_on_signals() -> Iterator[None]:
    """Turn SIGTERM and SIGHUP into `SystemExit`, so that temporary files are deleted as they are after Ctrl-C."""
    is_main = threading.current_thread() is threading.main_thread()
    # A signal that is ignored, as SIGHUP is under nohup, stays ignored.
    numbers = [
        each for each in (signal.SIGTERM, *signals.HANGUP) if is_main and signal.getsignal(each) == signal.SIG_DFL
    ]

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


def print_backup(backup: BackupFile, as_json: bool, verdict: str = "", url: str = "") -> None:
    """Print the details of a complete backup."""
    name = url or str(backup.file)
    if as_json:
        click.echo(json.dumps({"ok": True, **backup.as_object(), "file": name}))
    else:
        say(f"{name}: {verdict}entry {backup.snapshot.index:,}, {backup.size_bytes:,} bytes")
