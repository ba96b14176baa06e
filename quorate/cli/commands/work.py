"""`quorate work`: run the workers of a program's queues as a process."""

from __future__ import annotations

import importlib
import logging
import os
import sys
import traceback
from types import ModuleType
from typing import Any

import click

from quorate.cli.output import exit_with_error
from quorate.cli.stop_signals import Interrupted, StopSignals
from quorate.raft.errors import QuorateError

FAILED = 1
USAGE = 2
CUT_OFF = 130
LOG_FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s"


@click.command("work")
@click.argument("targets", nargs=-1, required=True, metavar="MODULE:QUEUE...")
@click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"], case_sensitive=False),
    default="info",
    show_default=True,
    help="What to log to stderr, unless the program configures logging itself.",
)
def command(targets: tuple[str, ...], log_level: str) -> None:
    """Run the workers of a program's queues.

    \b
      quorate work app:mail
      quorate work shop.jobs:mail shop.jobs:exports

    This imports MODULE, looking in the current directory first, and starts the queues' member unless the module has
    done so. The queues must share one member or client. A guest works only on the named queues; any other member or
    client also runs the other workers that the program declares on it.

    On SIGTERM or Ctrl-C, running jobs get their queue's grace period to finish. A second signal cuts them off and
    returns them to the queue.

    \b
    Exit codes:
      0    stopped by a signal
      1    the member could not start, or has failed
      2    usage error, or the module raised an exception
      130  cut off by a second signal
    """
    sys.path.insert(0, os.getcwd())
    signals = StopSignals()
    try:
        signals.install()  # the module may start workers
        queues = {target: _find_queue(target) for target in targets}
        signals.install()  # or install handlers of its own
        show_log(log_level)
        # Imported after the program, which may begin with gevent's monkey-patching.
        from quorate.cli.working import work

        work(queues, signals)
    except Interrupted:
        pass
    except QuorateError as error:
        exit_with_error(error, FAILED)
    if signals.count > 1:
        exit_with_error("a second signal has cut off the running jobs", CUT_OFF)


def _find_queue(target: str) -> Any:
    module_name, _, name = target.partition(":")
    if not (name and all(module_name.split("."))) or "/" in module_name or module_name.endswith(".py"):
        exit_with_error(f"expected MODULE:QUEUE, such as app:mail for `mail` in app.py, but got {target!r}", USAGE)
    module = _import(module_name)
    from quorate.queues.queue import AsyncQueue, Queue

    # Not `isinstance`, which would evaluate lazy proxies such as Django's settings.
    queues = {key: value for key, value in vars(module).items() if issubclass(type(value), Queue | AsyncQueue)}
    if name not in queues:
        remedy = f"its queues are: {', '.join(queues)}" if queues else "name the module that creates the Queue"
        exit_with_error(f"{module_name} has no queue in a variable named {name}; {remedy}", USAGE)
    return queues[name]


def _import(name: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except Exception as error:
        if isinstance(error, ModuleNotFoundError) and f"{name}.".startswith(f"{error.name}."):
            exit_with_error(f"there is no module {name}, in {os.getcwd()} or installed; check its name", USAGE)
        traceback.print_exc()
        exit_with_error(f"importing {name} raised {type(error).__name__}: {error}", USAGE)


def show_log(level: str) -> None:
    """Log to stderr, unless the program has configured logging."""
    if not logging.getLogger("quorate").hasHandlers():
        logging.basicConfig(level=level.upper(), format=LOG_FORMAT)
