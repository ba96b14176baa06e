"""`quorate sim check`: check a history for linearizability."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click
from rich.console import Console
from rich.table import Table

from quorate.cli.console import figures_table, plain_console
from quorate.cli.options import NumberRange, PathType

from .options import JSON, Positive

if TYPE_CHECKING:
    from quorate.transport_sim.histories import Explanation, Operation, Verdict

MODELS = ("register", "kv", "list", "counter")
VIOLATED = 1
UNDECIDED = 3
SHOWN_OPERATIONS = 20
SHOWN_CHARACTERS = 48  # values in tables are truncated to this length


@click.command("check")
@click.argument("history", type=PathType())
@click.option("--model", type=click.Choice(MODELS), required=True, help="The data type that the operations work on.")
@click.option(
    "--seconds",
    type=Positive(86_400),
    default=60,
    show_default=True,
    help="Time limit. Keys that are not decided by then are reported as undecided.",
)
@click.option(
    "--allowance",
    type=NumberRange(min=0, max=3600),
    default=0,
    show_default=True,
    help="Extra seconds by which a stale read may exceed its reported age: the travel time of a heartbeat.",
)
@JSON
def command(history: Path, model: str, seconds: float, allowance: float, as_json: bool) -> None:
    """Check whether a history of client operations is linearizable.

    HISTORY holds one JSON object per line, one for each operation:

    \b
      {"process": 3, "op": "put", "key": "x", "value": "a", "start": 1.25, "end": 1.3}
      {"process": 4, "op": "get", "key": "x", "result": "a", "start": 1.4, "end": 1.5}
      {"process": 3, "op": "cas", "key": "x", "value": "b", "expected": "a", "result": true, "start": 2, "end": 3}
      {"process": 4, "op": "delete", "key": "x", "start": 2, "end": null}

    Times are in seconds. "end": null marks an unknown outcome: the operation took effect at some time after its start,
    or never. Every key is absent at first; the value null means an absent key.

    \b
      model     operations                        values
      register  get, put, cas, delete             any JSON value; 1 and 1.0 are the same, 1 and true are not
      kv        get, put, append, cas, delete     strings
      list      get, append                       append adds one JSON value, get returns all
      counter   get, add                          integers

    A get with "consistency": "lease" must be linearizable, too. One with "stale" may return an older value, but none
    that was replaced more than "age" seconds before the get began.

    \b
      quorate sim check history.ndjson --model kv

    A history may have a million operations, which take about 300 MB of memory. Split longer ones by key.

    Exit codes: 0 linearizable, 1 not linearizable, 3 undecided within the time limit, 2 the history cannot be read.
    """
    from quorate.transport_sim.histories import InvalidHistory, check, read_history

    console = plain_console(stderr=True)
    try:
        with console.status("checking"):
            verdict = check(read_history(history, model), model, seconds, allowance)
    except InvalidHistory as error:
        raise click.BadParameter(f"{history}: {error}", param_hint="HISTORY") from None
    except OSError as error:
        raise click.BadParameter(f"{history}: {error.strerror or error}", param_hint="HISTORY") from None
    _print(console, verdict)
    if not verdict.operations:
        console.print("The history is empty, so this result proves nothing.", style="yellow")
    if as_json:
        click.echo(json.dumps(verdict.as_object()))
    sys.exit({True: 0, False: VIOLATED, None: UNDECIDED}[verdict.linearizable])


def _print(console: Console, verdict: Verdict) -> None:
    table = figures_table(None, "")
    word = {True: "yes", False: "no", None: "undecided"}[verdict.linearizable]
    style = {True: "green", False: "bold red", None: "yellow"}[verdict.linearizable]
    table.add_row("linearizable", word, style=style)
    table.add_row("operations", f"{verdict.operations:,}")
    table.add_row("keys", f"{len(verdict.keys):,}")
    table.add_row("  of which not linearizable", f"{len(verdict.violated):,}")
    table.add_row("  of which undecided", f"{len(verdict.undecided):,}")
    table.add_row("configurations", f"{verdict.configurations:,}")
    table.add_row("seconds", f"{verdict.seconds:.2f}")
    console.print(table)
    if verdict.undecided:
        console.print(f"undecided: {_keys(verdict.undecided)}; increase --seconds")
    if verdict.violated:
        console.print(f"not linearizable: {_keys(verdict.violated)}")
    if verdict.explanation is not None:
        _explain(console, verdict.violated[0], verdict.explanation)


def _keys(keys: list[str]) -> str:
    shown = ", ".join(_short(key) for key in keys[:SHOWN_OPERATIONS])
    return shown if len(keys) <= SHOWN_OPERATIONS else f"{shown} and {len(keys) - SHOWN_OPERATIONS} more"


def _explain(console: Console, key: str, explanation: Explanation) -> None:
    line, key = explanation.operation.line, _short(key)
    if not explanation.core:
        told = f"The results for key {key} contradict each other near line {line}; locating the conflict took too long."
        console.print(told)
        return
    console.print(
        f"The results for key {key} are consistent up to line {line}, but not including it. "
        "One valid order of the operations before it ends with:",
    )
    _list(console, explanation.prefix[-SHOWN_OPERATIONS // 2 :])
    count = len(explanation.core)
    which = "These" if count <= SHOWN_OPERATIONS else f"{count:,} operations, of which these are the last,"
    doubt = "" if explanation.is_minimal else " (a smaller set may exist; the search took too long)"
    console.print(f"{which} contradict each other, regardless of all other operations{doubt}:")
    _list(console, explanation.core[-SHOWN_OPERATIONS:])


def _list(console: Console, operations: list[Operation]) -> None:
    table = Table("line", "process", "operation", "result", "start", "end")
    for each in operations:
        asked = each.op if each.value is None else f"{each.op} {_short(each.value)}"
        if each.op == "cas":
            asked = f"cas {_short(each.expected)} -> {_short(each.value)}"
        told = "?" if each.end is None else _short(each.result)
        end = "unknown" if each.end is None else f"{each.end:g}"
        row = (str(each.line), str(each.process), asked, told, f"{each.start:g}", end)
        table.add_row(*row)
    console.print(table)


def _short(value: object) -> str:
    text = json.dumps(value)
    return text if len(text) <= SHOWN_CHARACTERS else f"{text[: SHOWN_CHARACTERS - 3]}..."
