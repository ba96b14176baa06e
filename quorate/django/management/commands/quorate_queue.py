"""`manage.py quorate_queue`: `quorate queue`, for the cluster or the dev mode that the project's settings name."""

from __future__ import annotations

import sys
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError, CommandParser

from quorate.cli.commands.asking import NO, USAGE, exit_code
from quorate.cli.commands.queue import SHOWN_LETTERS
from quorate.cli.queues import Answer, Queues
from quorate.django.process import get_member
from quorate.django.work import has_framework
from quorate.raft.errors import QuorateError

TIMEOUT_S = 10.0


class Command(BaseCommand):
    """Unlike `quorate queue`, this needs no client port, and no variable that the servers lack."""

    help = "List and show the queues, and run failed tasks again. A queue of tasks is named tasks.ALIAS.QUEUE."

    def add_arguments(self, parser: CommandParser) -> None:
        actions = parser.add_subparsers(dest="action", required=True)
        listing = actions.add_parser("list", help="Count the jobs of every queue.")
        show = actions.add_parser("show", help="Show a queue's length, oldest job and dead letters.")
        requeue = actions.add_parser("requeue", help="Run dead letters, such as failed tasks, again.")
        discard = actions.add_parser("discard", help="Delete dead letters.")
        for action in (show, requeue, discard):
            action.add_argument("name", metavar="NAME", help="The queue, such as tasks.default.default.")
        show.add_argument(
            "--limit", type=count, default=SHOWN_LETTERS, help="How many dead letters to list. Default: %(default)s."
        )
        for action in (requeue, discard):
            letters = action.add_mutually_exclusive_group(required=True)
            letters.add_argument("id", nargs="?", metavar="ID", help="One dead letter, or a task's result.")
            letters.add_argument("--all", action="store_true", help="Every dead letter of the queue.")
        for action in (listing, show, requeue, discard):
            action.add_argument("--json", action="store_true", help="Print one JSON object.")

    def handle(self, *args: Any, **options: Any) -> None:
        try:
            answer = _ask(Queues(get_member(), TIMEOUT_S), options)
        except ImproperlyConfigured as error:
            raise CommandError(error, returncode=USAGE) from error
        except QuorateError as error:
            raise CommandError(error, returncode=exit_code(error)) from error
        self.stdout.write(answer.format(options["json"]))
        if not answer.is_found:
            sys.exit(NO)


def count(text: str) -> int:
    """Parse a number that is 0 or more. argparse quotes this function's name in its error."""
    if not text.isdecimal():
        raise ValueError(text)
    return int(text)


def _ask(queues: Queues, options: dict[str, Any]) -> Answer:
    match options["action"]:
        case "list":
            return queues.count()
        case "show":
            return queues.show(options["name"], options["limit"])
        case "requeue":
            return queues.requeue(options["name"], _job_id(options["name"], options["id"]))
        case _:
            return queues.discard(options["name"], _job_id(options["name"], options["id"]))


def _job_id(name: str, id: str | None) -> str | None:
    """Turn the id of a task's result into that of its job, and leave any other as it is."""
    if id is None or not has_framework():
        return id
    from quorate.django.tasks.ids import ResultId
    from quorate.django.tasks.runner import our_backends

    if result_id := ResultId.parse(id):
        for backend in our_backends():
            tasks = backend._stored(result_id.label)
            if tasks.name == name:
                return tasks.job_of(result_id) or id
    return id
