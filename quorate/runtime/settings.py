"""A member's settings. Precedence: flags, then the environment, then the file, then defaults."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from quorate.actors.errors import ReplayDiffers, SchemaDiffers
from quorate.actors.paths import trimmed
from quorate.actors.storage.policy import NEVER, SyncPolicy
from quorate.actors.variables import unexpanded, unexpanded_in_path, without_variable
from quorate.raft.config import Config
from quorate.raft.errors import InvalidConfig, MachineDiffers
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.raft.storage import identity
from quorate.transport_zmq.errors import InvalidSecret
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.sockets.address import BOARD, Address, is_board

from . import settings_file, this_host
from .advice import for_auto, for_discovery, for_embedded
from .errors import (
    ConflictingSettings,
    InvalidSecretSetting,
    InvalidSetting,
    MissingSetting,
    SettingsFileError,
    variable,
)
from .options import AUTO, BY_NAME, OPTIONS, Option, Unreadable, as_keywords
from .settings_file import IN_FILE

DEFAULT = "default"
NOWHERE = "not set"
FILE_VARIABLE = variable("config")
SECRET = "secret"  # not an option: a flag would show it to every user of the host, and a settings file is not private

# In election timeouts:
MIN_ABSENCE_TIMEOUTS = 3  # with less, a member could not tell its removal for absence from one by an operator
ABSENCE_TIMEOUTS = 5
HANDOVER_TIMEOUTS = 5
UPLOAD_TIMEOUTS = 20  # for the last backup

_CONFIG_FIELDS = (
    "election_timeout_ms",
    "heartbeat_interval_ms",
    "feature_level",
    "lease_promise_ms",
    "snapshot_entries",
    "snapshot_bytes",
    "snapshot_tail_entries",
)


class _Hidden(str):
    """A secret's text, kept out of the `repr` of whatever holds it."""

    def __repr__(self) -> str:
        return "***"


class Given(NamedTuple):
    """The unparsed value of an option, and its source.

    Attributes:
        text: the value; None if it is not set.
        source: a flag, an environment variable, a file, or "default".
    """

    text: str | None
    source: str


@dataclass(frozen=True)
class Settings:
    """All options, parsed and validated; `options.OPTIONS` describes them."""

    name: str
    data_dir: Path
    listen: Address
    client_listen: Address | None
    http: Address | None
    peers: dict[str, str]
    discover: Address | None
    former_discover: Address | None
    replicas: int
    bucket: str | None
    bucket_accept_loss: bool
    witnesses: tuple[str, ...]
    witness: bool
    join: bool | str
    remove_absent_after_ms: int
    advertise: str
    client_peers: dict[str, str]
    http_peers: dict[str, str]
    http_hosts: tuple[str, ...]
    secret: Secrets | None
    secret_file: Path | None
    key_file: Path | None
    allow_list: Path | None
    insecure_bind: bool
    listen_udp: Address | None
    board_keys: Path | None
    sync: SyncPolicy
    election_timeout_ms: int
    heartbeat_interval_ms: int
    feature_level: int
    lease_promise_ms: int
    snapshot_entries: int
    snapshot_bytes: int
    snapshot_tail_entries: int
    max_sessions: int
    session_timeout_ms: int
    session_idle_ms: int
    session_window: int
    session_reply_bytes: int
    reply_bytes: int
    machine: str
    release: str | None
    accept_changes: tuple[str, ...]
    stop_timeout_ms: int
    switch_interval_us: int
    statsd: str | None
    statsd_tags: bool
    statsd_metrics: str
    log_level: str
    log_format: str
    otlp: str | None
    trace_sampling: float
    config: Config
    machine_source: str
    files: frozenset[Path]  # files named in the settings, which are allowed in the data directory
    defaulted: frozenset[str] = field(default=frozenset(), compare=False)  # the options that nothing has set
    may_bootstrap: bool = True  # whether empty members may create a cluster without `quorate init`
    is_embedded: bool = False  # whether the member runs inside a host program
    is_guest: bool = False  # whether this process only uses the cluster, and is no replica
    is_stand_in: bool = False  # whether this guest runs its host's existing member while no server does
    is_dev: bool = False  # whether it is in dev mode, without a peer port and with small log segments
    is_temporary: bool = False  # whether its data is deleted when it stops
    machine_class: Callable[[], Any] | None = None  # passed by a host program; takes precedence over `machine`

    def spelled(self, message: str) -> str:
        """Return a message that mentions flags, with an embedded member's keywords and remedies if it is one."""
        message = for_discovery(message) if self.discover else message
        message = for_auto(message) if self.join == AUTO else message
        return as_keywords(for_embedded(message)) if self.is_embedded else message

    def add_remedy(self, error: BaseException | None) -> None:
        """In dev mode, extend the message of an error that refuses an edit of the class."""
        if self.is_dev and isinstance(error, SchemaDiffers | ReplayDiffers | MachineDiffers):
            remedy = f"stop the program and delete {self.data_dir}"
            if isinstance(error, SchemaDiffers):
                remedy = f"set QUORATE_ACCEPT_CHANGES=schema to drop the data that does not fit, or {remedy}"
            error.args = (f"{error}. In dev mode, you can also {remedy}",)

    @property
    def absence_s(self) -> float:
        """For how long a member may be absent before a leader replaces it; 0 for ever."""
        if self.remove_absent_after_ms:
            return max(self.remove_absent_after_ms, MIN_ABSENCE_TIMEOUTS * self.election_timeout_ms) / 1000
        return ABSENCE_TIMEOUTS * self.election_timeout_ms / 1000 if self.replicas else 0.0

    @property
    def handover_timeout_s(self) -> float:
        """The time limit for handing over a seat, which comes before `stop_timeout_ms`."""
        return HANDOVER_TIMEOUTS * self.election_timeout_ms / 1000 if self.replicas or self.bucket else 0.0

    @property
    def drain_timeout_s(self) -> float:
        """For how long the last stop of a cluster with a bucket waits for requests and jobs."""
        return 2 * self.stop_timeout_ms / 1000

    @property
    def departure_timeout_s(self) -> float:
        """The time limit for all that comes before `stop_timeout_ms`: the handover, or else the cluster's last stop."""
        last_stop_s = self.drain_timeout_s + UPLOAD_TIMEOUTS * self.election_timeout_ms / 1000 if self.bucket else 0.0
        return self.handover_timeout_s + last_stop_s

    @property
    def has_credentials(self) -> bool:
        """Whether a secret or a key is set."""
        return any(each is not None for each in (self.secret, self.secret_file, self.key_file))

    @property
    def is_only_on_loopback(self) -> bool:
        """Whether the member has a port for peers or clients, and no other machine can reach either."""
        ports = [each for each in (None if self.is_dev else self.listen, self.client_listen) if each is not None]
        return bool(ports) and all(each.is_loopback for each in ports)

    @property
    def seats(self) -> int:
        """The number of voters that the cluster is meant to have."""
        return self.replicas or len(self.peers)

    @property
    def session_limits(self) -> SessionLimits:
        """The client session limits."""
        return SessionLimits(
            timeout_ms=self.session_timeout_ms,
            sessions=self.max_sessions,
            window=self.session_window,
            session_reply_bytes=self.session_reply_bytes,
            reply_bytes=self.reply_bytes,
            idle_ms=self.session_idle_ms,
        )


def gather(flags: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, Given]:
    """Return the raw string of every option and its source.

    Args:
        flags: strings by option name; "config" is the settings file, and "secret" an embedded member's secret.

    Raises:
        SettingsFileError: the file cannot be read.
        UnknownSetting: the file has an unknown key.
        InvalidSetting: a value in the file is not a string, number, boolean, list or table, or one from which
            other defaults follow is invalid.
    """
    file = _file(flags, environment)
    in_file = settings_file.read(Path(file)) if file else {}
    given = {option.name: _given(option, flags, environment, in_file, file) for option in OPTIONS}
    return given | _implied(given) | _given_secret(flags, environment)


def settle(given: Mapping[str, Given]) -> Settings:
    """Parse and validate the settings.

    Raises:
        SettingsError: a setting is missing or invalid.
    """
    values = {option.attribute: _value(option, given[option.name]) for option in OPTIONS}
    for name, what in (("name", "the id of this member"), ("data-dir", "this member's data directory")):
        if values[BY_NAME[name].attribute] is None:
            raise MissingSetting(name, what)
    values[SECRET] = _secret(values, given)
    _check(values, given)
    may_bootstrap = _may_bootstrap(values, given)
    if values["replicas"]:
        values["join"] = AUTO  # also with `join=True`, since a replica that has been forgotten must return by itself
    elif values["bucket"] and values["peers"] and values["join"] is False:
        values["join"] = AUTO  # an empty member must ask the bucket before it bootstraps
    files = {Path(each.source.removeprefix(IN_FILE)) for each in given.values() if each.source.startswith(IN_FILE)}
    files |= {values[name] for name in ("secret_file", "key_file", "allow_list", "board_keys")} - {None}
    return Settings(
        **values,
        may_bootstrap=may_bootstrap,
        config=_config(values, given),
        machine_source=given["machine"].source,
        files=frozenset(files),
        defaulted=frozenset(name for name, each in given.items() if each.source == DEFAULT),
    )


def _file(flags: Mapping[str, str], environment: Mapping[str, str]) -> str:
    """Return the path of the settings file, or ""."""
    file = os.path.expanduser(trimmed(flags.get("config", "")) or trimmed(environment.get(FILE_VARIABLE, "")))
    if found := unexpanded_in_path(file):
        raise SettingsFileError(Path(file), f"its path must be {without_variable(found)}")
    return file


def _given(
    option: Option, flags: Mapping[str, str], environment: Mapping[str, str], in_file: Mapping[str, str], file: str
) -> Given:
    if option.name in flags:
        return Given(option.trimmed(flags[option.name]), f"flag --{option.name}")
    if variable(option.name) in environment:
        return Given(option.trimmed(environment[variable(option.name)]), f"environment {variable(option.name)}")
    if option.name in in_file:
        return Given(option.trimmed(in_file[option.name]), IN_FILE + file)
    return Given(option.default, NOWHERE if option.default is None else DEFAULT)


def _implied(given: Mapping[str, Given]) -> dict[str, Given]:
    """Return the defaults that follow from `peers`, `replicas` and `discover`, for the options that are not set."""
    implied = {}
    if _value(BY_NAME["replicas"], given["replicas"]):
        implied["join"] = Given(AUTO, "default with replicas")
    elif not given["peers"].text:
        implied["join"] = Given("false", DEFAULT)  # it has nobody to ask
    service = _value(BY_NAME["discover"], given["discover"])
    if service is not None:
        source = "default with discover"
        directory = _value(BY_NAME["data-dir"], given["data-dir"]) or this_host.data_directory(service)
        implied["data-dir"] = Given(str(directory), source)
        implied["name"] = Given(this_host.member_name(directory), source)
        implied["listen"] = Given(str(Address(this_host.all_interfaces(), service.port)), source)
    return {name: each for name, each in implied.items() if given[name].source in (DEFAULT, NOWHERE)}


def _may_bootstrap(values: Mapping[str, Any], given: Mapping[str, Given]) -> bool:
    """Return whether empty members may create a cluster by themselves.

    Replicas that a DNS name lists cannot know whether they replace others that had data, so they need an explicit auto.
    With a bucket, a mistyped prefix would look like a new service.
    """
    if values["bucket"]:
        return False
    if values["discover"] is not None and given["join"].source.startswith(DEFAULT):
        return False
    return values["join"] is not True


def _given_secret(flags: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, Given]:
    """Return the entries that decide between `secret` and `secret-file`.

    A keyword or flag beats an environment variable. If the secret wins, the file is unset. If both come from the same
    level, both stay set, so that `_secret` reports the conflict.
    """
    levels = (flags, SECRET, "secret-file"), (environment, variable(SECRET), variable("secret-file"))
    for source, name, file_name in levels:
        if name in source:
            secret = {SECRET: Given(_Hidden(source[name]), "keyword" if source is flags else f"environment {name}")}
            return secret if file_name in source else {**secret, "secret-file": Given("", DEFAULT)}
        if file_name in source:
            break
    return {}


def _secret(values: Mapping[str, Any], given: Mapping[str, Given]) -> Secrets | None:
    """Parse the secret. An empty value is an error: it usually comes from an unset variable in a script or template."""
    file = given["secret-file"]
    if values["secret_file"] is None and file.source != DEFAULT:
        raise InvalidSetting("secret-file", file.text, "the path of a file, or not set at all", file.source)
    if SECRET not in given:
        return None
    text, source = given[SECRET]
    if values["secret_file"] is not None:
        problem = f"both secret ({source}) and secret-file ({file.source}) are set; keep one"
        raise ConflictingSettings((SECRET, "secret-file"), problem)
    try:
        return Secrets(text, f"secret ({source})")
    except InvalidSecret as error:
        raise InvalidSecretSetting(str(error)) from None


def _value(option: Option, given: Given) -> Any:
    if given.text is None:
        return None
    try:
        return option.value_of(given.text)
    except Unreadable as error:
        raise InvalidSetting(option.name, error.shown, error.bound, given.source) from None


def _check(values: Mapping[str, Any], given: Mapping[str, Given]) -> None:
    has_secret = values[SECRET] is not None or values["secret_file"] is not None
    has_key, has_list = values["key_file"] is not None, values["allow_list"] is not None
    if has_key != has_list and not (has_list and has_secret):
        has, lacks = ("key-file", "allow-list") if values["allow_list"] is None else ("allow-list", "key-file")
        problem = f"{has} is set ({given[has].source}), but {lacks} is not; set both, see quorate keys --help"
        raise ConflictingSettings((has, lacks), problem)
    _check_names(values, given)
    _check_boards(values, given)
    _check_replicas(values, given, has_secret)
    if values["bucket"] and values["sync"] is NEVER:
        raise _conflict(given, "bucket", "sync", "unset sync, since with never a member cannot start from a backup")
    peers = values["peers"]
    may_be_unlisted = values["join"] == AUTO and given["join"].source != DEFAULT  # by default, it is a mistyped name
    if peers and values["name"] not in peers and not (may_be_unlisted and values["advertise"]):
        bound = f"a list that includes this member, as {values['name']}=HOST:PORT"
        bound += "; to join without being listed, set advertise" if may_be_unlisted else ""
        raise InvalidSetting("peers", given["peers"].text, bound, given["peers"].source)
    if 0 < values["remove_absent_after_ms"] < values["election_timeout_ms"]:
        text, source = given["remove-absent-after-ms"]
        bound = f"0, or at least the election timeout of {values['election_timeout_ms']} ms"
        raise InvalidSetting("remove-absent-after-ms", text, bound, source)
    if "schema" in values["accept_changes"] and len(peers) > 1:
        raise ConflictingSettings(
            ("accept-changes", "peers"),
            f"accept-changes ({given['accept-changes'].source}) may include schema only in a cluster of one, but peers "
            f"({given['peers'].source}) lists {len(peers)} members; declare the change instead, as quorate check says",
        )
    may_bootstrap = values["name"] in peers and values["join"] is not True
    if values["witness"] and may_bootstrap and values["name"] not in values["witnesses"]:
        raise ConflictingSettings(
            ("witness", "peers"),
            f"witness ({given['witness'].source}) is for joining an existing cluster, but peers "
            f"({given['peers'].source}) bootstraps a new cluster; list its witnesses in the witnesses option, "
            "identically on all members",
        )
    if values["witnesses"] and peers:
        try:
            Configuration(tuple(peers), witnesses=values["witnesses"])
        except InvalidConfig:
            bound = f"at most half of the members in peers ({given['peers'].source}), and no others"
            raise InvalidSetting("witnesses", given["witnesses"].text, bound, given["witnesses"].source) from None


def _check_names(values: Mapping[str, Any], given: Mapping[str, Given]) -> None:
    """Refuse an unexpanded variable in a name, unless this member exists: names never change."""
    for name in ("name", "peers", "witnesses", "client-peers", "http-peers"):
        text, source = given[name]
        found = unexpanded(text or "")
        if found and not os.path.exists(values["data_dir"] / identity.FILE):
            raise InvalidSetting(name, text, without_variable(found), source)


def _conflict(given: Mapping[str, Given], one: str, other: str, remedy: str) -> ConflictingSettings:
    problem = f"{one} ({given[one].source}) does not work with {other} ({given[other].source}); {remedy}"
    return ConflictingSettings((one, other), problem)


def _check_replicas(values: Mapping[str, Any], given: Mapping[str, Given], has_secret: bool) -> None:
    """Check the settings of replicas that come and go."""
    if values["discover"] is not None:
        if not values["replicas"]:
            raise MissingSetting("replicas", "the number of voters, usually 3, without which discover cannot bootstrap")
        if values["peers"]:
            raise _conflict(given, "discover", "peers", "keep one")
        if values["key_file"] is not None and not has_secret:
            raise _conflict(given, "discover", "key-file", "give all replicas one secret, in QUORATE_SECRET")
    if values["replicas"]:
        if not values["join"]:
            raise _conflict(given, "replicas", "join", "unset join, since replicas join by themselves")
        for name in ("witness", "witnesses"):
            if values[name]:
                raise _conflict(given, "replicas", name, "keep one, since any replica may have to take any seat")


def _check_boards(values: Mapping[str, Any], given: Mapping[str, Given]) -> None:
    """Check that any configured boards are reachable, and that this member is not itself a board."""
    boards = [id for id, address in values["peers"].items() if is_board(address)]
    if values["name"] in boards:
        raise InvalidSetting(
            "peers",
            given["peers"].text,
            f"a list in which this member ({values['name']}) has no {BOARD} in its address, as it is not a board",
            given["peers"].source,
        )
    needed = {"listen-udp": values["listen_udp"], "board-keys": values["board_keys"]}
    lacks = [name for name, value in needed.items() if value is None]
    has = [name for name in needed if name not in lacks]
    if lacks and (boards or has):
        why = f"{has[0]} is set ({given[has[0]].source})" if has else f"{boards[0]} in peers is a board"
        problem = f"{why}, but {' and '.join(lacks)} {'are' if len(lacks) > 1 else 'is'} not; set both, see quorate "
        raise ConflictingSettings((*has, *lacks), f"{problem}boards --help")


def _config(values: Mapping[str, Any], given: Mapping[str, Given]) -> Config:
    has_threshold = any(given[name].source != DEFAULT for name in ("snapshot-entries", "snapshot-bytes"))
    growth_percent = 0 if has_threshold else Config().snapshot_growth_percent
    try:
        return Config(**{name: values[name] for name in _CONFIG_FIELDS}, snapshot_growth_percent=growth_percent)
    except InvalidConfig as error:
        name = error.field.replace("_", "-")
        raise InvalidSetting(name, error.value, error.bound.replace("_", "-"), given[name].source) from None
