"""Shared code for the commands that talk to a cluster: options, the client, output and errors."""

from __future__ import annotations

import base64
import binascii
import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import click
from click.core import ParameterSource

from quorate.actors.errors import StoreFull, Unavailable
from quorate.actors.paths import trimmed
from quorate.actors.text import one_line
from quorate.cli.options import PathType
from quorate.cli.output import print_json_error
from quorate.client import environment
from quorate.raft.errors import InvalidConfig, OutcomeUnknown, RaftError, UsageError
from quorate.raft.machines.kv_commands import OutOfBounds
from quorate.raft.storage.errors import StorageError
from quorate.transport_zmq.errors import BackupCutOff, TransportError
from quorate.transport_zmq.security.keys import KeyPair
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.security.tokens import Token

from .service import given_service, has_local_client_port, names_service

if TYPE_CHECKING:
    from quorate.client.client import Client


NO = 1  # the request succeeded, but the result is negative
USAGE = 2  # the command line is wrong; click uses the same code
UNAVAILABLE = 3  # no node served the request in time; it had no effect
UNKNOWN = 4  # the request may have taken effect, or may still do so
REFUSED = 5  # the request was refused, and a retry would be refused too

MEMBER_KEY_FILE = "QUORATE_KEY_FILE"
SERVER_OPTIONS = ("endpoints", "token_file", "secret_file", "key_file", "server_key", "no_discover")


def asks(function: Callable[..., Any]) -> Callable[..., Any]:
    """Decorate a command with the client options, and pass it `client`, `timeout` and `as_json`."""

    @wraps(function)
    def run(timeout: float, as_json: bool, **own: Any) -> None:
        with connected(as_json) as client:
            function(client=client, timeout=timeout, as_json=as_json, **own)

    return with_client_options(run)


def asks_servers_or_mesh(
    *, servers_only: tuple[str, ...] = (), mesh_only: tuple[str, ...] = ()
) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Like `asks`, and add --mesh, with which `client` is a `MeshClient`: it has the calls that the command makes.

    The arguments name the command's parameters that only one of the two clients supports.
    """

    def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(function)
        def run(mesh: Path | None, **own: Any) -> None:
            as_json = own["as_json"]
            if mesh is None or (given_flags("endpoints") and not given_flags("mesh")):
                for flag in given_flags(*mesh_only):
                    fail(UsageError(f"{flag} works only with a mesh of boards; add --mesh FILE"), as_json, USAGE)
                opened: AbstractContextManager[Any] = connected(as_json)
            else:
                opened = _connected_to_mesh(mesh, servers_only, as_json)
            with opened as client:
                function(client=client, **own)

        return _MESH_OPTION(with_client_options(run))

    return decorate


@contextmanager
def _connected_to_mesh(file: Path, unsupported: tuple[str, ...], as_json: bool) -> Iterator[Any]:
    from quorate.cli.mesh_client import MeshClient  # imported lazily: it loads asyncio and the boards' code

    try:
        for flag in given_flags(*SERVER_OPTIONS, *unsupported):
            raise UsageError(f"{flag} works only with servers, not with a mesh of boards")
        if environment.names_endpoints() and not given_flags("mesh"):
            raise UsageError(f"{environment.MESH} and {environment.ENDPOINTS} are both set; give --mesh or --endpoints")
        with MeshClient.open(file, complain) as client:
            yield client
    except RaftError as error:
        fail(error, as_json, USAGE if isinstance(error, UsageError) else None)


def given_flags(*names: str) -> list[str]:
    """Return the flags of those named parameters that are on the command line."""
    context = click.get_current_context()
    return [
        parameter.opts[-1]
        for parameter in context.command.params
        if parameter.name in names and context.get_parameter_source(parameter.name) is ParameterSource.COMMANDLINE
    ]


def with_client_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the client options to a command."""
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


def with_connection_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the client options except --json to a command."""
    for option in reversed(_OPTIONS[:-1]):
        function = option(function)
    return function


def with_token_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add only the options that `given_token` reads to a command."""
    for option in reversed(_TOKEN_OPTIONS):
        function = option(function)
    return function


@contextmanager
def connected(as_json: bool, **settings: Any) -> Iterator[Client]:
    """Yield a client built from a command's options; on an error, print it and exit with the matching code."""
    if environment.mesh_file() and uses_default_endpoints():
        problem = f"{environment.MESH} is set, but this command works only with servers; give --endpoints"
        fail(UsageError(problem), as_json, USAGE)
    # Imported here, so that --help and usage errors do not wait for them.
    from quorate.cli.plain_client import PlainClient
    from quorate.client.client import Client

    kind = Client if "gevent" in sys.modules else PlainClient
    try:
        settings.update(credentials())
        with kind(**destination(), **settings) as client:
            yield client
    except (RaftError, TransportError, OutOfBounds) as error:
        fail(error, as_json)


def destination() -> dict[str, Any]:
    """Return where a client connects, from a command's options and the environment, as keyword arguments."""
    has_own_identity = option_value("token_file") or option_value("key_file") or environment.TOKEN in os.environ
    if uses_default_endpoints() and not has_own_identity and names_service() and not has_local_client_port():
        return {"endpoints": given_service(option_value("secret_file")), "discover": False}
    return {"endpoints": option_value("endpoints"), "discover": not option_value("no_discover")}


def credentials() -> dict[str, Any]:
    """Return a client's token or keys from a command's options, as keyword arguments."""
    key_file, server_key = option_value("key_file"), option_value("server_key")
    has_token_flag = _has_token_flag()
    if not has_token_flag and bool(key_file) != bool(server_key):
        raise click.UsageError("--key-file (the client's key) and --server-key (the nodes' keys) must be used together")
    for problem in environment.misspelt(environment.VARIABLES):
        complain(problem)
    if key_file is None and not has_token_flag and (own := _own_member_key()):
        return {"keys": own, "server_keys": own.public}
    if key_file is None or has_token_flag:
        return {"token": given_token()}
    return {"keys": KeyPair.load(key_file), "server_keys": server_key}


def _own_member_key() -> KeyPair | None:
    """Return the key of the member on this host, if the command runs in its environment and talks to it.

    The command then needs no list of endpoints and keys, which would be out of date after the next membership change.
    """
    file = trimmed(os.environ.get(MEMBER_KEY_FILE, ""))
    if not file or environment.TOKEN in os.environ or not uses_default_endpoints():
        return None
    return KeyPair.load(Path(os.path.expanduser(file)))


def _has_token_flag() -> bool:
    """Whether --token-file or --secret-file is given, which overrides any keys in the environment."""
    given = given_flags("token_file", "secret_file", "key_file")
    if len(given) > 1:
        raise click.UsageError("give only one of --token-file, --secret-file and --key-file")
    return bool(given) and given != ["--key-file"]


def given_token() -> Token | None:
    """Return the token from --token-file, --secret-file or the environment; None if there is none."""
    _has_token_flag()  # rejects conflicting flags
    if file := option_value("token_file"):
        return Token.load(file)
    if file := option_value("secret_file"):
        return Token.of_secret_holder(Secrets.load(file))
    return environment.token()


def uses_default_endpoints() -> bool:
    """Whether neither the command line nor the environment names any endpoint."""
    source = click.get_current_context().get_parameter_source("endpoints")
    return source is ParameterSource.DEFAULT and not environment.names_endpoints()


def with_key(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the argument KEY to a command, which receives it as bytes."""

    @wraps(function)
    def run(key: str, key_base64: bool, **own: Any) -> None:
        function(key=_decoded(key) if key_base64 else as_typed(key), **own)

    option = click.option("--key-base64", is_flag=True, help="KEY is base64, as --json shows a key that is not text.")
    return click.argument("key")(option(run))


def _decoded(key: str) -> bytes:
    try:
        return base64.b64decode(key, validate=True)
    except binascii.Error, ValueError:
        raise click.UsageError(f"{key!r} is not valid base64, which --key-base64 requires") from None


def pause(seconds: float) -> None:
    """Sleep, cooperatively if gevent is loaded."""
    gevent: Any = sys.modules.get("gevent", time)
    gevent.sleep(seconds)


def fail(error: Exception, as_json: bool, code: int | None = None, /, **details: Any) -> NoReturn:
    """Print an error in one line, and exit with `code`, or else the error's own. --json also prints `details`."""
    text = str(error)
    if isinstance(error, OSError):
        text = f"{error.filename}: {error.strerror}" if error.filename else str(error.strerror)
    elif isinstance(error, StoreFull):
        text += ". Use `quorate delete --prefix KEY` or `quorate quota set SIZE`"
    if as_json:
        print_json_error(type(error).__name__, text, **details)
    else:
        complain(text)
    sys.exit(code or exit_code(error))


def complain(problem: object) -> None:
    """Print an error message as one line on stderr."""
    click.echo(f"quorate: {one_line(problem)}", err=True)


def tell(as_json: bool, answer: dict[str, Any], text: str) -> None:
    """Print a result, as a JSON object or as a line of text."""
    click.echo(json.dumps({"ok": True, **answer}) if as_json else one_line(text))


def as_line(data: bytes) -> str:
    """Format a key or value for text output, escaping unprintable characters."""
    return one_line(data.decode("utf-8", "backslashreplace"))


def read_value(text: str) -> bytes:
    """Return the bytes of a command-line argument; "-" reads all of standard input."""
    if text != "-":
        return as_typed(text)
    if sys.stdin is None:
        raise click.UsageError("- reads standard input, which is closed")
    return sys.stdin.buffer.read()


def as_typed(text: str) -> bytes:
    """Return the bytes of a command-line argument, which need not be text."""
    return text.encode("utf-8", "surrogateescape")


def exit_code(error: Exception) -> int:
    """Return the exit code that goes with a client's error."""
    if isinstance(error, (Unavailable, BackupCutOff)):
        return UNAVAILABLE
    if isinstance(error, OutcomeUnknown):
        return UNKNOWN
    if isinstance(error, (TransportError, OutOfBounds, InvalidConfig, StorageError, OSError)):
        return USAGE
    return REFUSED


def _connection_option(flag: str, **settings: Any) -> Callable[[Any], Any]:
    """Return an option that the command does not receive, because only the connection needs it; see `option_value`."""

    def keep(context: click.Context, option: click.Parameter, value: object) -> None:
        context.meta[f"quorate.{option.name}"] = value

    return click.option(flag, expose_value=False, callback=keep, **settings)


def option_value(name: str) -> Any:
    """Return the value of one of the `SERVER_OPTIONS`; None if the command lacks it."""
    return click.get_current_context().meta.get(f"quorate.{name}")


_MESH_OPTION = click.option(
    "--mesh",
    default=environment.mesh_file,
    type=PathType(),
    metavar="FILE",
    help="Talk to a mesh of boards instead of servers, with the client.json from quorate boards create --client."
    "  [QUORATE_MESH]",
)

_TOKEN_OPTIONS = (
    _connection_option(
        "--token-file",
        type=PathType(),
        metavar="FILE",
        help="File with the client's token, for a cluster with a shared secret.  [or the token in QUORATE_TOKEN]",
    ),
    _connection_option(
        "--secret-file",
        type=PathType(),
        metavar="FILE",
        help="File with the members' secret, which acts as an admin token.  [QUORATE_SECRET_FILE, or the secret in "
        "QUORATE_SECRET]",
    ),
)

_OPTIONS = (
    _connection_option(
        "--endpoints",
        default=environment.endpoints,
        metavar="HOST:PORT,...",
        help="Client addresses of one or more members; the rest are discovered.  [QUORATE_ENDPOINTS]"
        f"  [default: the replicas at QUORATE_DISCOVER, or else {environment.DEFAULT_ENDPOINTS}]",
    ),
    *_TOKEN_OPTIONS,
    _connection_option(
        "--key-file",
        default=environment.key_file,
        type=PathType(),
        metavar="FILE",
        help="The client's secret key, for a cluster with an allow-list.  [QUORATE_CLIENT_KEY_FILE]",
    ),
    _connection_option(
        "--server-key",
        default=environment.server_keys,
        multiple=True,
        metavar="KEY",
        help="The public key of the nodes: one for all nodes, or one for each endpoint, in the same order."
        "  [QUORATE_SERVER_KEY, separated by spaces]",
    ),
    _connection_option(
        "--no-discover",
        is_flag=True,
        help="Connect only to --endpoints. If the leader is not among them, they pass writes on to it.",
    ),
    click.option(
        "--timeout",
        type=click.FloatRange(min=0),
        default=5.0,
        show_default=True,
        metavar="SECONDS",
        help="Give up after this time.",
    ),
    click.option("--json", "as_json", is_flag=True, help="Print one JSON object, for errors too."),
)
