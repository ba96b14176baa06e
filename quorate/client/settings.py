"""A client's constructor arguments: completed from the environment, validated, and safe to pickle."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from quorate.actors.lists import parts
from quorate.actors.text import hiding_secrets
from quorate.actors.tracing.client import ClientTracing
from quorate.actors.variables import unexpanded, without_variable
from quorate.raft.errors import InvalidConfig, QuorateError
from quorate.transport_zmq.errors import KeyFileError
from quorate.transport_zmq.security.keys import KeyPair, has_secret_or_token, is_key
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.security.tokens import Token
from quorate.transport_zmq.sockets.address import Address

from . import environment

Keys = KeyPair | str | os.PathLike[str]


class Service(NamedTuple):
    """What the command line passes as `endpoints` to reach replicas without a client port.

    Attributes:
        address: the value of QUORATE_DISCOVER.
        secrets: those of the replicas; None if they have none.
        find: looks a name up as the replicas do, and blocks. Returns the name with its search domain, the hosts, and
            why there are none.
    """

    address: Address
    secrets: Secrets | None
    find: Callable[[str], tuple[str, list[str], str]]


class Settings(NamedTuple):
    """The validated arguments of `Client`. `server_keys` has one key for each endpoint, or is empty."""

    endpoints: list[str]
    machine: Callable[[], Any] | None
    keys: KeyPair | None
    server_keys: list[str]
    tracing: ClientTracing | None
    token: Token | None = None
    service: Service | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the key file's path instead of the secret, and omit the tracer, which belongs to this process."""
        key_file = None if self.keys is None else _file_of(self.keys)
        return settings_from, (self.endpoints, self.machine, key_file, self.server_keys, None, self.token)


@hiding_secrets()
def settings_from(
    endpoints: str | Sequence[str] | Service | None,
    machine: Callable[[], Any] | None,
    keys: Keys | None,
    server_keys: str | Sequence[str],
    tracing: ClientTracing | None,
    token: str | os.PathLike[str] | Token | None = None,
) -> Settings:
    """Validate the arguments of `Client`, which documents them."""
    if isinstance(endpoints, Service):
        return Settings([str(endpoints.address)], machine, None, [], tracing, _token(token), endpoints)
    # The variables describe one cluster. A program that names its endpoints may mean another, with other keys or none.
    variables: dict[str, str] = {}
    if endpoints is None:
        endpoints, variables["endpoints"] = environment.endpoints(), environment.ENDPOINTS
        if keys is None and token is None:
            keys, variables["keys"] = environment.key_file(), environment.KEY_FILE
        if not server_keys and token is None:
            server_keys, variables["server_keys"] = environment.server_keys(), environment.SERVER_KEY
        if keys is None and not server_keys and token is None:
            token = environment.token()
    if token is not None and (keys is not None or server_keys):
        raise InvalidConfig("token", "***", "given without `keys` and `server_keys`, which it replaces")
    if machine is not None and not callable(machine):
        raise InvalidConfig("machine", type(machine), "the state machine's class, not an instance of it")
    if tracing is not None and not hasattr(tracing, "follow"):
        raise InvalidConfig("tracing", tracing, "a ClientTracing or None")
    with _naming(variables.get("endpoints")):
        addresses = _endpoints(endpoints)
    with _naming(variables.get("keys")):
        pair = _key_pair(keys)
    with _naming(variables.get("server_keys")):
        public_keys = _server_keys(server_keys, len(addresses), pair, variables.get("keys"))
    return Settings(addresses, machine, pair, public_keys, tracing, _token(token))


@contextmanager
def _naming(variable: str | None) -> Iterator[None]:
    """Prefix an error's message with the environment variable, if any, that supplied the invalid value."""
    try:
        yield
    except QuorateError as error:
        if variable is not None:
            error.args = (f"{variable}: {error}",)
        raise


def _endpoints(endpoints: object) -> list[str]:
    given = (parts(endpoints) or [""]) if isinstance(endpoints, str) else endpoints
    texts = list(given) if isinstance(given, Iterable) else []
    if not texts or not all(isinstance(text, str) for text in texts):
        raise InvalidConfig("endpoints", endpoints, "at least one host:port")
    if variable := unexpanded(",".join(texts)):
        raise InvalidConfig("endpoints", endpoints, without_variable(variable))
    return [str(Address.parse(text.strip())) for text in texts]


def _token(token: object) -> Token | None:
    if token is None or isinstance(token, Token):
        return token
    if isinstance(token, os.PathLike):
        return Token.load(token)
    if not isinstance(token, str):
        raise InvalidConfig("token", type(token), "a str, or the pathlib.Path of a token file")
    return Token.parse(token)


def _key_pair(keys: object) -> KeyPair | None:
    if keys is None or isinstance(keys, KeyPair):
        return keys
    # These errors name only the type, because the value may be a secret key.
    if not isinstance(keys, (str, os.PathLike)):
        raise InvalidConfig("keys", type(keys), "a KeyPair or the path of a key file")
    path = os.path.expanduser(keys)
    if is_key(path.strip()) and not os.path.exists(path):
        raise InvalidConfig("keys", type(keys), "a KeyPair or the path of an existing key file, not the key itself")
    return KeyPair.load(Path(path))


def _server_keys(server_keys: object, endpoints: int, keys: KeyPair | None, keys_variable: str | None) -> list[str]:
    if not isinstance(server_keys, Iterable):
        raise InvalidConfig("server_keys", server_keys, "a public key or a list of public keys")
    given: list[Any] = (server_keys.split() or [""]) if isinstance(server_keys, str) else list(server_keys)
    if keys is None and not given:
        return []
    if has_secret_or_token(str(given)):
        raise InvalidConfig("server_keys", "***", "the nodes' public keys, not a secret or token itself; see `token`")
    if keys is None or len(given) not in (1, endpoints):
        client_key = "`keys`" if keys_variable is None else f"`keys` or {keys_variable}"
        raise InvalidConfig(
            "server_keys",
            given,
            f"one public key per endpoint ({endpoints} in total) or one for all, given together with {client_key}",
        )
    for key in given:
        if not isinstance(key, str) or not is_key(key):
            raise InvalidConfig("server_keys", key, "the nodes' public keys, each 40 characters of Z85")
    return given * endpoints if len(given) == 1 else given


def _file_of(keys: KeyPair) -> Path:
    # Check the file now: a `multiprocessing` pool hangs if a worker fails to unpickle its task.
    with suppress(KeyFileError):
        if keys.path is not None and KeyPair.load(keys.path).public == keys.public:
            return keys.path
    raise TypeError(
        "cannot pickle a client whose secret key is not in a file; call KeyPair.save and pass the path as `keys`"
    )
