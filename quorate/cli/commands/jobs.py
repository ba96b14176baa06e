"""Runs the user's command for `quorate lock` and `quorate watch`."""

from __future__ import annotations

import errno
import os
import select
import shutil
from typing import NoReturn

import click

from quorate.system.jobs import NOT_A_PROGRAM, SHELL_EXAMPLE, Job, Outcome, Run
from quorate.system.jobs.job import Select

from .asking import complain, fail

CANNOT_EXECUTE = 126  # the shell's exit codes
NOT_FOUND = 127


class CannotRun(Exception):
    """The command could not be started."""


def run_job(job: Job, as_json: bool, wait: Select = select.select) -> Outcome:
    """Run a command until its group is gone, or exit if it cannot be started."""
    try:
        return Run(job, complain).complete(wait)
    except OSError as error:
        _cannot_run(job.argv[0], error.errno, as_json)


def require_executable(program: str, as_json: bool) -> None:
    """Exit if a program cannot be run, so that a typo shows now rather than after a long wait."""
    if shutil.which(program) is None:
        exists = shutil.which(program, os.F_OK) is not None or (os.path.dirname(program) and os.path.exists(program))
        _cannot_run(program, errno.EACCES if exists else errno.ENOENT, as_json)


def _cannot_run(program: str, number: int | None, as_json: bool) -> NoReturn:
    reasons: dict[int | None, str] = {
        errno.ENOENT: f"the program or its interpreter was not found; for shell syntax, use {SHELL_EXAMPLE}",
        errno.ENOEXEC: NOT_A_PROGRAM,
    }
    reason = reasons.get(number) or os.strerror(number or errno.EIO)
    is_here = not os.path.dirname(program) and os.path.isfile(program)
    if number == errno.ENOENT and is_here and not shutil.which(program):
        reason = f"it is not on PATH; for the file in this directory, write {'./' + program!r}"
    code = NOT_FOUND if number == errno.ENOENT else CANNOT_EXECUTE
    fail(CannotRun(f"cannot run {program!r}: {reason}"), as_json, code)


class WithTrailingCommand(click.Command):
    """A command whose last argument, `argv`, must follow `--`, so that a stray word is never executed.

    A first argument that begins with a dash needs a `--` of its own: `watch -- -key -- COMMAND`.
    """

    unknown_option_hint = "Put -- before the command to run, and another before a name or key that begins with a dash."

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        rest = super().parse_args(ctx, list(args))
        argv = ctx.params.get("argv")
        if argv and not ctx.resilient_parsing:
            if argv[0] == "--" and len(argv) > 1:
                ctx.params["argv"] = argv[1:]
            elif args[-len(argv) - 1] != "--":
                ctx.fail(f"Got unexpected extra argument ({argv[0]}). To run a command, put -- directly before it.")
        return rest
