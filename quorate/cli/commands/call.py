"""`quorate call`: call a command or query of a typed machine."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

import click

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import TookEffect
from quorate.actors.runtime.loop import run
from quorate.actors.text import one_line
from quorate.client.connections.remote import AnyMachine
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE
from quorate.typed.encoding import Misfit
from quorate.typed.errors import CommandFailed, Refused, UnknownCommand, WrongArgument
from quorate.typed.json_calls import DescribedMachine, describe, error_name
from quorate.typed.json_values import JsonTypes, shapes

from .asking import REFUSED, UNKNOWN, USAGE, as_typed, connected, fail, read_value, tell, with_client_options


class _Call(click.Command):
    unknown_option_hint = "Write an argument of the call as name=value, such as priority=3 or offset=-5."


@click.command("call", cls=_Call)
@click.argument("name", required=False)
@click.argument("words", nargs=-1, metavar="[ARGUMENT]...")
@click.option("--arguments", metavar="JSON", help="All arguments as one JSON object; - reads it from standard input.")
@click.option(
    "--consistency",
    type=click.Choice((LINEARIZABLE, LEASE, STALE)),
    default=LINEARIZABLE,
    show_default=True,
    help="For a query. A stale query works without a quorum, but may miss recent writes.",
)
@with_client_options
def command(
    name: str | None, words: tuple[str, ...], arguments: str | None, consistency: str, timeout: float, as_json: bool
) -> None:
    """Call a command or query of a typed machine, and print its result as JSON.

    Without NAME, list the commands and queries. The members describe them, so the machine's class is not needed here.
    With --json, their types are JSON Schemas.

    Give each ARGUMENT by position or as name=value. Strings and bytes are taken as typed; numbers, lists and records
    are JSON. A value that contains = needs its name. A command takes effect exactly once, even if it is sent again.

    \b
      quorate call submit wash priority=3
      quorate call submit --arguments '{"id": "wash"}'

    \b
    Exit codes:
      0  the call returned a result
      2  usage error, such as an unknown NAME or a wrong argument
      3  timed out; nothing was changed
      4  the command may have taken effect, or did so and then failed
      5  refused, or failed in the machine; nothing was changed
    """
    if arguments is not None and (words or name is None):
        raise click.UsageError("--arguments needs NAME, and replaces all other arguments")
    try:
        given = None if arguments is None else json.loads(read_value(arguments))
    except (ValueError, RecursionError) as error:
        raise click.UsageError(f"--arguments is not valid JSON: {error}") from None
    with connected(as_json, machine=AnyMachine) as client:
        deadline = Deadline(timeout)
        machine = run(describe(client._async, timeout, consistency == STALE))
        if name is None:
            _list(machine, as_json)
            return
        try:
            request = machine.request(name, _bind(machine, name, words) if arguments is None else given)
            result = run(machine.send(client._async, name, request, deadline.left_s, consistency))
        except (UnknownCommand, WrongArgument) as error:
            fail(error, as_json, USAGE)
        except Refused as error:
            fail(error, as_json, REFUSED, error=error_name(error))
        except TookEffect as error:
            fail(error, as_json, UNKNOWN)
        except CommandFailed as error:
            fail(error, as_json, REFUSED)
        else:
            click.echo(json.dumps({"ok": True, "result": result} if as_json else result))


def _bind(machine: DescribedMachine, name: str, words: tuple[str, ...]) -> dict[str, Any]:
    """Convert the command line's arguments to a JSON object."""
    types = {each["name"]: each["type"] for each in machine.find(name)["arguments"]}
    positions, given = iter(types), {}
    for word in words:
        argument, is_named, text = word.partition("=")
        if not (is_named and argument.isidentifier()):
            argument, text = next(positions, ""), word
        if not argument:
            problem = "too many arguments"
        elif argument not in types:
            problem = f"there is no argument {argument}; if {word} is a value, put its argument's name and = before it"
        elif argument in given:
            problem = f"{argument} is given twice"
        else:
            given[argument] = _value(machine.types, types[argument], text)
            continue
        raise WrongArgument(f"{machine.name}.{_signature(machine, name)}: {problem}")
    return given


def _value(types: JsonTypes, type_: dict[str, Any], text: str) -> Any:
    """Return the JSON value that a word stands for, given the type of its argument."""
    inner = type_["of"] if type_["type"] == "optional" else type_
    if inner["type"] == "bytes":
        return types.write(inner, as_typed(text))
    candidates: list[Any] = [text]
    with suppress(ValueError, RecursionError):
        candidates.insert(1 if shapes(inner) == {"string"} else 0, json.loads(text))
    for candidate in candidates:
        with suppress(Misfit, RecursionError):
            types.read(type_, candidate)
            return candidate
    return candidates[0]  # the call reports what is wrong with it


def _list(machine: DescribedMachine, as_json: bool) -> None:
    if as_json:
        types, prefix = machine.types, "#/$defs/"
        calls = {
            name: {
                "kind": _kind(call),
                "description": call["doc"],
                "arguments": types.fields_schema(call["arguments"], prefix),
                "result": types.schema(call["result"], prefix),
            }
            for name, call in machine.calls.items()
        }
        listed = {"machine": machine.name, "version": machine.version, "calls": calls}
        tell(as_json, {**listed, "$defs": types.record_schemas(prefix)}, "")
        return
    lines = [f"{machine.name}, version {machine.version}"]
    for name, call in machine.calls.items():
        lines.append(f"{_kind(call):<8} {_signature(machine, name)} -> {machine.types.text(call['result'])}")
        lines += [f"{'':<10} {line}" for line in call["doc"].splitlines()[:1]]
    for name, record in machine.types.records.items():
        lines.append(f"{'record':<8} {name}({_fields(machine.types, record['fields'])})")
    click.echo("\n".join(map(one_line, lines)))


def _kind(call: dict[str, Any]) -> str:
    return "command" if call["is_command"] else "query"


def _signature(machine: DescribedMachine, name: str) -> str:
    return f"{name}({_fields(machine.types, machine.calls[name]['arguments'])})"


def _fields(types: JsonTypes, fields: list[dict[str, Any]]) -> str:
    return ", ".join(
        f"{each['name']}: {types.text(each['type'])}"
        + (f" = {json.dumps(types.write(each['type'], each['default']))}" if "default" in each else "")
        for each in fields
    )
