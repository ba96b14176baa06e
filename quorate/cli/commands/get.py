"""`quorate get`: print the value of a key, or all keys with a prefix."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

import click

from quorate.actors.text import lines
from quorate.cli.options import PathType
from quorate.cli.output import exit_with_error
from quorate.client.store.as_json import as_item, as_key, as_value
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE

from .asking import NO, USAGE, as_line, asks_servers_or_mesh, complain, tell, with_key

if TYPE_CHECKING:
    from quorate.client.client import Client


STDOUT = "-"


@click.command("get")
@with_key
@click.option(
    "--consistency",
    type=click.Choice([LINEARIZABLE, LEASE, STALE]),
    default=LINEARIZABLE,
    show_default=True,
    help="linearizable: the newest value, confirmed by a majority; lease: the same without the quorum round trip, if "
    "clocks can be trusted; stale: one node's local value.",
)
@click.option("--node", metavar="ID", help="Node to ask, with --consistency stale.  [default: any]")
@click.option("--prefix", is_flag=True, help="Print all keys that begin with KEY; an empty KEY matches every key.")
@click.option("--keys-only", is_flag=True, help="With --prefix, leave out the values.")
@click.option(
    "--raw", is_flag=True, help="Print the exact bytes of the value, without a trailing newline, even to a terminal."
)
@click.option(
    "-o",
    "--output",
    metavar="FILE",
    type=PathType(str, dir_okay=False, allow_dash=True),
    help="Write the exact bytes of the value to FILE. If the key does not exist, FILE is left unchanged.",
)
@asks_servers_or_mesh()
def command(
    client: Client,
    timeout: float,
    as_json: bool,
    key: bytes,
    consistency: str,
    node: str | None,
    prefix: bool,
    keys_only: bool,
    raw: bool,
    output: str | None,
) -> None:
    """Print the value of KEY.

    Files and pipes receive the bytes and a newline; with --raw or -o FILE, exactly the bytes. On a terminal, control
    characters are escaped unless --raw is given.

    With --prefix, each key is a line "KEY VALUE", in key order, with unprintable characters escaped. Results are read
    in pages of at most 1,000 keys or 1 MiB, and printed as they arrive. --json prints one object at the end; its
    "revision" is that of the first page, so a watch from the next revision misses no change.

    The numbers, booleans, lists and dicts of a mesh of boards are printed as JSON.

    \b
      quorate get color
      quorate get logo -o logo.png
      quorate get --prefix config/
      quorate get --prefix --keys-only config/

    \b
    Exit codes:
      0  found
      1  there is no such key
      2  usage error, or FILE cannot be written
      3  no answer in time
      5  refused; a retry would be refused too
    """
    if (raw or output is not None) and (prefix or as_json):
        flag = "--raw" if raw else "-o"
        raise click.UsageError(f"{flag} prints the value of a single key; remove --prefix and --json")
    if keys_only and not prefix:
        raise click.UsageError("--keys-only needs --prefix")
    if prefix:
        _print_all(client, timeout, as_json, key, consistency, keys_only)
        return
    more: dict[str, Any] = {}
    if consistency == STALE:
        stale = client.get_stale(key, timeout, node=node)
        value = stale.value
        more["staleness_s"] = stale.staleness_s
    else:
        value = client.get(key, timeout, consistency=consistency)
    if as_json:
        tell(as_json, {**as_key(key), "found": value is not None, **as_value(value), **more}, "")
    elif value is None:
        complain(f"there is no key {as_line(key)}")
    elif raw or output is not None:
        _write(output or STDOUT, value)
    elif not sys.stdout.isatty():
        sys.stdout.buffer.write(value + b"\n")
    else:
        click.echo(lines(value.decode("utf-8", "backslashreplace")))
    if value is None:
        sys.exit(NO)


def _write(output: str, value: bytes) -> None:
    try:
        with click.open_file(output, "wb") as file:
            file.write(value)
    except OSError as error:
        if output == STDOUT:
            raise
        exit_with_error(f"{output}: {error.strerror}", USAGE)


def _print_all(client: Client, timeout: float, as_json: bool, prefix: bytes, consistency: str, keys_only: bool) -> None:
    if consistency == STALE:
        raise click.UsageError("--prefix cannot read stale values; use --consistency linearizable or lease")
    scan = client.scan(prefix, timeout=timeout, consistency=consistency)
    found: list[dict[str, Any]] = []
    is_empty = True
    out = click.open_file(STDOUT, "w")  # `click.echo` would flush every line
    for item in scan:
        is_empty = False
        if as_json:
            found.append(as_item(item, keys_only=keys_only))
        elif keys_only:
            out.write(f"{as_line(item.key)}\n")
        else:
            out.write(f"{as_line(item.key)} {as_line(item.value)}\n")
    out.flush()
    if as_json:
        tell(as_json, {**as_key(prefix, "prefix"), "revision": scan.revision, "items": found}, "")
    elif is_empty:
        complain(f"no key begins with {as_line(prefix)}")
    if is_empty:
        sys.exit(NO)
