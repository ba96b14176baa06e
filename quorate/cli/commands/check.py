"""`quorate check`: say whether a typed machine's class is safe to deploy."""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from typing import Any, BinaryIO, cast

import click

from quorate.actors.log import loguru_logger
from quorate.actors.storage.backup_file import opened_backup
from quorate.actors.storage.member_backup import backup_directory
from quorate.actors.storage.new_cluster import MachineFailed, load
from quorate.actors.storage.real_disk import DirectoryInUse, held
from quorate.actors.text import one_line
from quorate.cli.options import PathType
from quorate.raft.errors import MachineDiffers
from quorate.system.paths import exists, is_dir
from quorate.typed.machine import Machine
from quorate.typed.safety import schema_file
from quorate.typed.safety.compatibility import Compatibility
from quorate.typed.safety.migration import NEVER_RUNS, migration_problem
from quorate.typed.safety.schema import Schema, label

from .offline import FILE, UNUSABLE, end, exit_on_error, imported_machine
from .saved_state import reloaded

UNSAFE = 1

Finding = tuple[str, str]  # "new", "removed", "warning" or "problem", and a text


@click.command("check", short_help="Check whether a typed machine's class is safe to deploy.")
@click.argument("machine", metavar="MODULE:NAME", callback=imported_machine)
@click.argument("data", type=PathType(), required=False)
@click.option("--schema", "file", type=FILE, metavar="FILE", help="The schema file.  [default: NAME.schema.json]")
@click.option("--write", is_flag=True, help="Record the class in FILE, unless the check fails.")
def command(machine: object, data: Path | None, file: Path | None, write: bool) -> None:
    """Check whether the class MODULE:NAME may replace the release that a schema file records.

    \b
      quorate check app:Bank --write
      quorate check app:Bank
      quorate check app:Bank monday.backup

    Commit the file, and write it again with each release. Everything in it counts as used, so a rollback that a member
    would allow is reported as unsafe.

    DATA is a backup or a stopped member's data directory; it is only read. The class loads a copy, and replays a
    directory's log, whose results must be the same as before. If its version is higher, it then runs migrate on the
    copy. With DATA, the schema file is optional.

    \b
    Exit codes:
      0  the class is safe to deploy
      1  it is not; each problem is listed with its remedy
      2  usage error, or FILE or DATA cannot be read
    """
    if not (isinstance(machine, type) and issubclass(machine, Machine)):
        raise click.UsageError("MODULE:NAME must be a subclass of quorate.Machine; other machines have no schema")
    path = file or Path(f"{machine.name}.schema.json")
    with exit_on_error(path, path):
        is_recorded = exists(path)
        if not (is_recorded or write or (data and not file)):
            end(UNUSABLE, f"{path} does not exist; create it from the deployed class with --write, or give --schema")
        recorded = _read(machine, path) if is_recorded else None
    findings = list(_compare(machine, *recorded)) if recorded else []
    findings += _replay(machine, data) if data else []
    if machine.migrate is not Machine.migrate:
        if machine.version == 1:
            findings.append(("warning", NEVER_RUNS))
        elif recorded and recorded[1].version < machine.version and not data:
            findings.append(("warning", "migrate was not tried; add a backup or a stopped member's directory as DATA"))
    for kind, text in dict.fromkeys(findings):
        click.echo(one_line(f"{kind}: {text}"))
    if any(kind == "problem" for kind, _ in findings):
        click.echo(f"{machine.name} is not safe to deploy" + (f"; {path} was not written" if write else ""))
        sys.exit(UNSAFE)
    content = schema_file.encode(machine.name, machine._typed.extraction.schema)
    if is_recorded or data:
        is_outdated = recorded is not None and not write and schema_file.encode(*recorded) != content
        click.echo(f"{machine.name} is safe to deploy" + ("; record it with --write" if is_outdated else ""))
    if write:
        with exit_on_error(path, path):
            path.write_text(content, encoding="utf-8", newline="\n")
        click.echo(f"wrote {path}")


def _read(machine: type[Machine], path: Path) -> tuple[str, Schema]:
    try:
        return schema_file.decode(path.read_bytes(), machine._typed.extraction.schema)
    except ValueError as error:
        end(UNUSABLE, f"{path} is not a valid schema file ({error}); restore it from version control")


def _compare(machine: type[Machine], name: str, schema: Schema) -> Iterator[Finding]:
    if name != machine.name or not machine.oldest <= schema.version <= machine.version:
        yield "problem", str(MachineDiffers(name, schema.version, machine.name, machine.oldest, machine.version))
        return
    fit = Compatibility(schema, machine._typed.extraction, (), schema.version)
    yield from (("new", label(key)) for key in sorted(fit.pending))
    yield from (("removed", label(key)) for key in sorted(fit.missing))
    yield from (("warning", warning) for warning in fit.warnings)
    yield from (("problem", problem) for problem in fit.problems)


def _replay(machine: type[Machine], data: Path) -> list[Finding]:
    def make() -> Machine:
        made = machine()
        made.__quorate__.silence()  # a call that failed before is no problem, and one that did not changes a result
        return made

    findings: list[Finding] = []
    with (
        exit_on_error(data, data, damaged=UNUSABLE),
        _logged_into(findings),
        redirect_stdout(sys.stderr),  # the user's class may print
        cast(BinaryIO, tempfile.TemporaryFile()) as copy,
    ):
        try:
            if is_dir(data):
                with held(data):
                    backup_directory(data, copy, make)
                copy.seek(0)
            with opened_backup(copy if is_dir(data) else data) as backup:
                typed = reloaded(backup.pieces, make)[0].__quorate__
                findings += [("warning", each) for each in typed.schema.warnings()]
                objection = typed.objection() or typed.schema.undeclared_rename()
                if problem := objection or migration_problem(load(make(), backup.pieces)):
                    findings.append(("problem", problem))
        except DirectoryInUse:
            end(UNUSABLE, f"{data} belongs to a running member; stop it, or check a file from quorate backup")
        except MachineFailed as error:
            return [("problem", error.problem)]
    return findings


@contextmanager
def _logged_into(findings: list[Finding]) -> Iterator[None]:
    """Collect what a member would log although it starts: errors, nondeterminism and an unverified replay."""

    def collect(line: Any) -> None:
        if line.record["level"].name != "WARNING" or "nondeterministic" in line.record["extra"]:
            findings.append(("problem", line.record["message"]))
        elif "provisional" in line.record["extra"]:
            findings.append(("warning", line.record["message"]))

    logger = loguru_logger()
    sink = logger.add(collect, level="WARNING")
    try:
        yield
    finally:
        logger.remove(sink)
