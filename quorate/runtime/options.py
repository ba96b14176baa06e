"""A member's options, each with a name, default, help text and parser.

An option can be set by a flag, an environment variable or the settings file. All values arrive as strings and are
parsed here.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

from quorate.actors.lists import ALL, parts
from quorate.actors.paths import trimmed
from quorate.actors.storage.policy import InvalidPolicy, SyncPolicy
from quorate.actors.variables import unexpanded, unexpanded_in_path, without_variable
from quorate.raft.errors import PortableError
from quorate.raft.features import FEATURE_LEVEL, MIN_LEVEL
from quorate.raft.members.releases import MAX_LABEL_BYTES
from quorate.raft.membership import MAX_ADDRESS_LENGTH, MAX_ID_LENGTH, MAX_MEMBERS
from quorate.transport_zmq.errors import InvalidAddress
from quorate.transport_zmq.security.board_keys import KEY as BOARD_KEY
from quorate.transport_zmq.security.keys import has_secret_or_token, is_key
from quorate.transport_zmq.security.secret import is_misplaced
from quorate.transport_zmq.sockets.address import BOARD, Address, is_board

LOG_LEVELS = ("error", "warning", "info", "debug", "trace")
LOG_FORMATS = ("human", "text", "json")
OFF = "off"
AUTO = "auto"
PATHS = ("DIR", "FILE")  # metavars of the options that take a path
_YES = ("true", "yes", "on", "1")
_NO = ("false", "no", "off", "0")
_PLAIN_PATH = re.compile("[A-Za-z0-9./-]+")  # only one secret key in 46,000 matches this pattern

_HOST = re.compile("[A-Za-z0-9._-]{1,255}")
_COLLECTOR = re.compile(
    r"https?://(?P<place>(?:[A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(?P<port>:[0-9]+)?)(?:/[A-Za-z0-9._~%/-]*)?"
)
_BUCKET = re.compile(r"s3://[A-Za-z0-9._-]{1,255}(?:/[A-Za-z0-9!._*'()=+-]{1,128}){0,6}")
_FRACTION = re.compile(r"\+?[0-9]{1,9}(?:\.[0-9](?:_?[0-9]){0,17})?(?:[eE][+-]?[0-9]{1,3})?")


class Unreadable(PortableError):
    """A string is not a valid value for an option.

    Attributes:
        bound: the valid values, phrased to follow "must be".
        shown: the string, or "***" for a secret.
    """

    def __init__(self, bound: str, shown: str) -> None:
        super().__init__(bound)
        self.bound = bound
        self.shown = shown


class Option(NamedTuple):
    """The definition of one option.

    Attributes:
        name: the flag, without dashes.
        read: parses a string, or raises `Unreadable`.
        default: a string; None if the option is required.
        metavar: placeholder of the value in the help.
    """

    name: str
    read: Callable[[str], Any]
    default: str | None
    metavar: str
    help: str

    @property
    def attribute(self) -> str:
        return self.name.replace("-", "_")

    def trimmed(self, text: str) -> str:
        """Return a string without surrounding white space, unless it is the exact name of a file."""
        return trimmed(text) if self.metavar in PATHS else text.strip()

    def value_of(self, text: str) -> Any:
        """Parse a string.

        Raises:
            Unreadable: the string is not valid.
        """
        if self.metavar not in PATHS and has_secret_or_token(text):  # settings appear in the status and in dumps
            raise Unreadable("free of secrets and tokens; the secret belongs in QUORATE_SECRET or a file", "***")
        try:
            return self.read(self.trimmed(text))
        except Unreadable as error:
            if self.metavar not in PATHS and error.shown != "***":
                refuse_variable(text)  # the likely cause
            raise


def refuse_variable(text: str) -> None:
    """Raise `Unreadable` if a string has an unexpanded variable."""
    if variable := unexpanded(text):
        raise Unreadable(without_variable(variable), text) from None


def member_id(text: str) -> str:
    if 1 <= len(text) <= MAX_ID_LENGTH and text.isprintable() and not set(text) & set(" ,="):
        return text
    raise Unreadable(f"1 to {MAX_ID_LENGTH} characters, without spaces, commas or '='", text)


def path(text: str) -> Path:
    """Parse a path. If a secret key was passed instead of its file's path, the error never shows the key."""
    if is_key(text) and not _PLAIN_PATH.fullmatch(text):
        raise Unreadable(
            "the path of the key file, not the key itself (that key is now exposed, so create a new one)", "***"
        )
    if has_secret_or_token(text):
        raise Unreadable("a path, not a secret or token itself", "***")
    if not text or "\0" in text:
        raise Unreadable("a path", text)
    found = os.path.expanduser(text)
    if found.startswith("~"):
        raise Unreadable(f"a path, but there is no home directory {found.partition('/')[0]}", text)
    if variable := unexpanded_in_path(found):
        raise Unreadable(without_variable(variable), text)
    return Path(found)


def data_path(text: str) -> Path:
    """Parse the path of a data directory. 0.1.0 took a leading ~ literally, and that data must not be left behind."""
    if text.startswith("~") and os.path.isdir(text):
        raise Unreadable(f"an absolute path, since {os.path.abspath(text)} exists and may hold the data", text)
    return path(text)


def optional_path(text: str) -> Path | None:
    """Parse a path; None for an empty string."""
    return path(text) if text else None


def address(text: str) -> Address:
    """Parse a listen address; port 0 picks a free port."""
    refuse_variable(text)
    try:
        return Address.parse(text)
    except InvalidAddress:
        raise Unreadable("host:port, for example 127.0.0.1:7101 or [::1]:7101", text) from None


def optional_board_keys(text: str) -> Path | None:
    """Parse the path of the board key file; None for an empty string. A key passed by mistake is never shown."""
    if BOARD_KEY.fullmatch(text):
        raise Unreadable(
            "the path of the key file, not the key itself (that key is now exposed, so create a new one)", "***"
        )
    return optional_path(text)


def optional_secret_file(text: str) -> Path | None:
    """Parse the path of the secret file; None for an empty string. A secret passed by mistake is never shown."""
    if is_misplaced(text):
        raise Unreadable("the path of a file, not the secret itself, which belongs in QUORATE_SECRET", "***")
    return optional_path(text)


def optional_address(text: str) -> Address | None:
    """Parse an address; None for "off"."""
    if text.lower() == OFF:
        return None
    try:
        return address(text)
    except Unreadable as error:
        raise Unreadable(f"{error.bound}, or {OFF}", text) from None


def optional_reachable(text: str) -> str | None:
    """Validate a destination address and return it as a string; None for "off"."""
    return None if optional_address(text) is None else reachable(text)


def optional_service(text: str) -> Address | None:
    """Parse the name and the port of a service; None for "off"."""
    try:
        return None if text.lower() == OFF else address(reachable(text))
    except Unreadable:
        raise Unreadable(f"a DNS name and the replicas' peer port, for example web:7101, or {OFF}", text) from None


def optional_bucket(text: str) -> str | None:
    """Parse the URL of a bucket and a prefix, and return it without a final slash; None for "off"."""
    if text.lower() == OFF:
        return None
    url = text.removesuffix("/")
    if _BUCKET.fullmatch(url) and not {".", ".."}.intersection(url.split("/")):
        return url
    shown = "***" if "@" in text or "?" in text else text
    raise Unreadable(f"s3://BUCKET/PREFIX, or {OFF}; the address of another store belongs in AWS_ENDPOINT_URL", shown)


def optional_collector(text: str) -> str | None:
    """Parse a trace collector's URL; None for "off". Credentials are rejected, because settings are not secret."""
    if text.lower() == OFF:
        return None
    found = _COLLECTOR.fullmatch(text)
    try:
        if found is not None and Address.parse(found["place"] if found["port"] else f"{found['place']}:80"):
            return text
    except InvalidAddress:
        pass
    shown = "***" if "@" in text or "?" in text else text
    raise Unreadable(f"http://host:port, for example http://127.0.0.1:4318, without a password or '?', or {OFF}", shown)


def reachable(text: str) -> str:
    """Validate an address that others can connect to, and return it as a string. An empty string is allowed."""
    if text and (address(text).port == 0 or address(text).host in ("0.0.0.0", "::")):
        raise Unreadable("an address that others can connect to, with a host and a port of 1 to 65535", text)
    return text


def member_address(text: str) -> str:
    """Validate the peer address of a member, which may be a board, and return it as a string."""
    if is_board(text) and len(text) <= MAX_ADDRESS_LENGTH:
        return text if reachable(text.removeprefix(BOARD)) else ""
    return reachable(text)


def members(text: str) -> dict[str, str]:
    """Parse the addresses of members, which may include boards: `n1=host:port,b1=udp://host:port`."""
    return peers(text, member_address)


def peers(text: str, read: Callable[[str], str] = reachable) -> dict[str, str]:
    """Parse `n1=host:port,n2=host:port` into addresses by member id. An empty string is allowed."""
    found: dict[str, str] = {}
    for part in parts(text):
        id, equals, where = map(str.strip, part.partition("="))
        try:
            if not equals or not read(where):
                raise Unreadable("", text)
            member_id(id)
        except Unreadable:
            raise Unreadable(
                f"a list of the form name=host:port,name=host:port,…, but one entry is {part!r}", text
            ) from None
        if id in found:
            raise Unreadable(f"a list without duplicates, but {id} appears twice", text)
        found[id] = where
    if len(found) > MAX_MEMBERS:
        raise Unreadable(f"at most {MAX_MEMBERS} members", text)
    return found


def ids(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of member ids, and sort it. An empty string is allowed."""
    return tuple(sorted({member_id(part) for part in parts(text)}))


def hosts(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of host names, or "*" for any. An empty string is allowed."""
    names = tuple(parts(text))
    if all(name == ALL or _HOST.fullmatch(name) for name in names):
        return names
    raise Unreadable("host names without http:// or a port, for example status.example, or * for any", text)


def flag(text: str) -> bool:
    if text.lower() in _YES + _NO:
        return text.lower() in _YES
    raise Unreadable("true or false", text)


def flag_or_auto(text: str) -> bool | str:
    if text.lower() in (*_YES, *_NO, AUTO):
        return AUTO if text.lower() == AUTO else flag(text)
    raise Unreadable(f"true, false or {AUTO}", text)


def sync_policy(text: str) -> SyncPolicy:
    try:
        return SyncPolicy.parse(text.lower())
    except InvalidPolicy as error:
        raise Unreadable(str(error).partition("; use ")[2], text) from None


def metrics(text: str) -> str:
    """Validate a list of metrics and strip any trailing comma."""
    from quorate.actors.metrics.selection import UnknownMetric, selected  # most members have no metrics

    text = text.rstrip(", ")
    try:
        selected(text)
    except UnknownMetric as error:
        raise Unreadable(error.bound, text) from None
    return text


def class_name(text: str) -> str:
    """Validate a class name of the form `package.module:Class`."""
    module, colon, name = text.partition(":")
    if colon and name.isidentifier() and all(part.isidentifier() for part in module.split(".")):
        return text
    raise Unreadable("package.module:Class, for example quorate:KeyValue", text)


def release_label(text: str) -> str | None:
    """Validate the label of a release; None for an empty string."""
    if text.isprintable() and len(text.encode()) <= MAX_LABEL_BYTES:
        return text or None
    raise Unreadable(f"printable text of at most {MAX_LABEL_BYTES} bytes, for example a commit hash", text)


def integer(smallest: int, largest: int) -> Callable[[str], int]:
    """Return a parser for an integer within inclusive bounds."""

    def read(text: str) -> int:
        digits = text.replace("_", "").removeprefix("-")
        if digits.isascii() and digits.isdigit() and len(digits) < 20 and smallest <= int(text) <= largest:
            return int(text)
        raise Unreadable(f"an integer from {smallest:,} to {largest:,}", text)

    return read


def fraction(text: str) -> float:
    if _FRACTION.fullmatch(text) and float(text) <= 1:
        return float(text)
    raise Unreadable("a number between 0 and 1, for example 0.01", text)


def one_of(*words: str) -> Callable[[str], str]:
    def read(text: str) -> str:
        if text.lower() in words:
            return text.lower()
        raise Unreadable(f"one of {', '.join(words)}", text)

    return read


MAX_INTEGER = (1 << 30) - 1
MAX_MS = 3_600_000

OPTIONS = (
    Option("name", member_id, None, "ID", "ID of this member. It never changes."),
    Option("data-dir", data_path, None, "DIR", "Directory for all data of this member; created if it does not exist."),
    Option("listen", address, "127.0.0.1:7101", "HOST:PORT", "Address to listen on for other members."),
    Option(
        "client-listen",
        optional_address,
        "127.0.0.1:7201",
        "HOST:PORT",
        "Address to listen on for clients; off for none.",
    ),
    Option(
        "http",
        optional_address,
        "127.0.0.1:7301",
        "HOST:PORT",
        "Address to listen on for the live page, /livez, /readyz, /metrics and /status; off disables them.",
    ),
    Option(
        "peers",
        members,
        "",
        "LIST",
        "All members of a new cluster, including this one: n1=host:port,n2=host:port,… "
        "The address of a board is udp://host:port. "
        "After the first start, only addresses that you change here take effect: this is how members that have "
        "moved find each other.",
    ),
    Option(
        "discover",
        optional_service,
        OFF,
        "NAME:PORT",
        "DNS name that resolves to the addresses of all replicas, and their peer port; replaces --peers, and needs "
        "--replicas. With it, --name, --data-dir, --listen and --advertise have defaults that suit a container.",
    ),
    Option(
        "former-discover",
        optional_service,
        OFF,
        "NAME:PORT",
        "The previous value of --discover, during the rollout that changes it. Without this, a new replica does not "
        "join those that have another name.",
    ),
    Option(
        "replicas",
        integer(0, MAX_MEMBERS // 2),
        "0",
        "N",
        "Number of voters that the cluster keeps, usually 3. Further members are learners, which take the seats of "
        "voters that stop or stay absent. With 0, every member that joins becomes a voter.",
    ),
    Option(
        "bucket",
        optional_bucket,
        OFF,
        "URL",
        "Where the cluster keeps its backups, and continues from after all members have stopped: s3://BUCKET/PREFIX. "
        "Credentials and AWS_ENDPOINT_URL are taken as AWS's tools take them. Needs the extra bucket.",
    ),
    Option(
        "bucket-accept-loss",
        flag,
        "false",
        "",
        "After all members were killed, let empty ones restore the newest backup by themselves, without the writes "
        "after it. If DNS hides a running cluster from them, they then replace it.",
    ),
    Option(
        "witnesses",
        ids,
        "",
        "LIST",
        "Members of --peers that are witnesses, which vote but have no state machine. "
        "At most half of the members, and the same list on each: n3,…",
    ),
    Option(
        "witness",
        flag,
        "false",
        "",
        "Make this member a witness, which votes but has no state machine. Use it with --join; "
        "for the initial members of a cluster, use --witnesses.",
    ),
    Option(
        "join",
        flag_or_auto,
        AUTO,
        "[auto]",
        "What a member with an empty directory does. With auto: bootstrap a cluster only if all of --peers answer that "
        "they are empty, and otherwise join theirs. With false: bootstrap with a majority of --peers. With true, or "
        "without a value: never bootstrap, but wait to be added. With --discover, replicas wait for quorate init "
        "unless you set auto explicitly. With --bucket, a new cluster always needs quorate init, and false counts as "
        "auto.",
    ),
    Option(
        "remove-absent-after-ms",
        integer(0, 24 * MAX_MS),
        "0",
        "MS",
        "As the leader, remove a voter that has been absent for this long, once another has joined in its place; "
        "0 for never or, with --replicas, for five election timeouts.",
    ),
    Option(
        "advertise",
        reachable,
        "",
        "HOST:PORT",
        "Address at which other members reach this one, if it differs from its entry in --peers. The cluster learns it "
        "from this member and stores it. Required if it listens on 0.0.0.0 and has --join but no --peers.",
    ),
    Option(
        "client-peers",
        peers,
        "",
        "LIST",
        "Addresses at which clients reach members, in the form of --peers. Needed only if they differ from "
        "--client-listen, as behind a load balancer. A member announces its own entry, so that one is enough.",
    ),
    Option(
        "http-peers",
        peers,
        "",
        "LIST",
        "HTTP addresses of all members, in the form of --peers. With them each live page shows all members, and "
        "keeps working when its own member is down.",
    ),
    Option(
        "http-hosts",
        hosts,
        "",
        "LIST",
        "Extra host names to accept in HTTP requests, such as a proxy's: status.example,…, or * for any. "
        "IP addresses, private names and the names in the other lists are always allowed.",
    ),
    Option(
        "secret-file",
        optional_secret_file,
        "",
        "FILE",
        "File with the secret that all members share, from quorate secret generate; reloaded when it changes. "
        "Or put the secret itself in QUORATE_SECRET. By default, a member on the loopback admits only its own account.",
    ),
    Option(
        "key-file",
        optional_path,
        "",
        "FILE",
        "File with the secret key of this member; needs --allow-list.",
    ),
    Option(
        "allow-list",
        optional_path,
        "",
        "FILE",
        "File with the allowed public keys and their roles; reloaded when it changes.",
    ),
    Option(
        "insecure-bind",
        flag,
        "false",
        "",
        "Without a secret or keys, admit other accounts and other machines too, unencrypted: "
        "anyone who reaches the ports can read and change everything.",
    ),
    Option(
        "listen-udp",
        optional_address,
        OFF,
        "HOST:PORT",
        "UDP address to listen on for boards; off for none. Needs --board-keys.",
    ),
    Option(
        "board-keys",
        optional_board_keys,
        "",
        "FILE",
        "File with the keys that this member shares with boards, as written by quorate boards create; "
        "reloaded when it changes.",
    ),
    Option("sync", sync_policy, "always", "POLICY", "When to sync log entries to disk: always, interval(MS) or never."),
    Option(
        "election-timeout-ms",
        integer(10, MAX_MS),
        "1000",
        "MS",
        "Time without a leader after which members elect one, in milliseconds.",
    ),
    Option(
        "heartbeat-interval-ms",
        integer(1, MAX_MS),
        "100",
        "MS",
        "Time between two heartbeats of a leader, in milliseconds; at most a third of the election timeout.",
    ),
    Option(
        "feature-level",
        integer(MIN_LEVEL, FEATURE_LEVEL),
        str(FEATURE_LEVEL),
        "LEVEL",
        "Highest feature level that the cluster may reach. A lower one lets you downgrade to the last version.",
    ),
    Option(
        "lease-promise-ms",
        integer(0, MAX_MS),
        "0",
        "MS",
        "Time for which members promise to elect no other leader, in milliseconds. Lease reads need it; "
        "with 0 they fall back to a quorum round trip.",
    ),
    Option(
        "snapshot-entries",
        integer(1, MAX_INTEGER),
        "100000",
        "N",
        "Take a snapshot after this many log entries. Unless you set this or snapshot-bytes explicitly, "
        "a large state is snapshotted less often: when the log reaches half the size of the state, or at the latest "
        "eight times either default. Slow commands then also bring a snapshot forward, to keep restarts short.",
    ),
    Option(
        "snapshot-bytes",
        integer(1, MAX_INTEGER),
        str(64 * 1024 * 1024),
        "BYTES",
        "Take a snapshot after this many bytes of log entries.",
    ),
    Option(
        "snapshot-tail-entries",
        integer(0, MAX_INTEGER),
        "1000",
        "N",
        "Number of entries before a snapshot that stay in the log, up to a quarter of snapshot-bytes.",
    ),
    Option(
        "max-sessions",
        integer(1, 1 << 20),
        "10000",
        "N",
        "Maximum number of client sessions. At the limit, a new session replaces a long-idle one. "
        "For this and the next five options, all members use the value of the current leader.",
    ),
    Option(
        "session-timeout-ms",
        integer(1000, MAX_INTEGER),
        "3600000",
        "MS",
        "Time after which an idle session expires, in milliseconds.",
    ),
    Option(
        "session-idle-ms",
        integer(0, MAX_INTEGER),
        "60000",
        "MS",
        "Idle time after which a new session may replace an old one, in milliseconds.",
    ),
    Option(
        "session-window", integer(1, 1 << 16), "1024", "N", "Maximum number of commands that a session has in flight."
    ),
    Option(
        "session-reply-bytes",
        integer(1, MAX_INTEGER),
        str(4 * 1024 * 1024),
        "BYTES",
        "Maximum size of the replies kept for one session, in bytes; at the limit its next commands wait.",
    ),
    Option(
        "reply-bytes",
        integer(64 * 1024, MAX_INTEGER),  # with a tiny limit, every command would scan all sessions
        str(64 * 1024 * 1024),
        "BYTES",
        "Maximum size of the replies kept for all sessions, in bytes; at the limit, the largest sessions' are evicted.",
    ),
    Option(
        "machine",
        class_name,
        "quorate:KeyValue",
        "MODULE:CLASS",
        "Class of the state machine, the same on all members.",
    ),
    Option(
        "release",
        release_label,
        "",
        "LABEL",
        "Label for this release of a typed machine, such as a commit hash, in the status and the metrics. "
        "Another label makes another release, so it must be the same on all members.",
    ),
    Option(
        "accept-changes",
        lambda text: tuple(map(one_of("results", "schema", "skipped"), parts(text))),
        "",
        "LIST",
        "Start although a typed machine's class has changed: results if replaying the log gives other results, "
        "skipped if it skips calls, or, in a cluster of one, schema for any change. Each may lose data.",
    ),
    Option("stop-timeout-ms", integer(0, MAX_MS), "10000", "MS", "Maximum time for a clean shutdown, in milliseconds."),
    Option(
        "switch-interval-us",
        integer(0, 1_000_000),
        "0",
        "US",
        "Python's thread switch interval for the whole process, in microseconds; 500 speeds up a member in a program "
        "with busy threads. With 0, a daemon uses 500, as does a Django server in the process that runs the member, "
        "and any other embedded member changes nothing.",
    ),
    Option(
        "statsd",
        optional_reachable,
        OFF,
        "HOST:PORT",
        "UDP address of a statsd daemon that receives the metrics every ten seconds; off for none.",
    ),
    Option(
        "statsd-tags",
        flag,
        "false",
        "",
        "Send the labels of metrics as tags, which DogStatsD and the CloudWatch agent understand; without it their "
        "values become part of the metric names.",
    ),
    Option(
        "statsd-metrics",
        metrics,
        ALL,
        "LIST",
        "Metrics to send to statsd, by name or pattern: raft_term,disk_*,… "
        "A histogram is sent as two metrics, ending in _count and _mean.",
    ),
    Option("log-level", one_of(*LOG_LEVELS), "info", "LEVEL", f"Least severe level to log: {', '.join(LOG_LEVELS)}."),
    Option(
        "log-format",
        one_of(*LOG_FORMATS),
        "human",
        "FORMAT",
        "Format of the log: human; text, which adds term, role and index to each line; or json, one object per line.",
    ),
    Option(
        "otlp",
        optional_collector,
        OFF,
        "URL",
        "URL of an OTLP/HTTP trace collector, such as http://127.0.0.1:4318; off for no traces. "
        "If it is not set, OTEL_EXPORTER_OTLP_ENDPOINT applies.",
    ),
    Option(
        "trace-sampling",
        fraction,
        "0.01",
        "FRACTION",
        "Fraction of commands to trace, from 0 to 1. A command that its client traces is always traced.",
    ),
)

BY_NAME = {option.name: option for option in OPTIONS}

# Matches quoted values and commands too, so that option names inside them are skipped.
_MENTION = re.compile(r"`[^`]*`|(?<!\w)'[^']*'|quorate [a-z ]+--\S+|(?<![\w/.-])(--)?([a-z]+(?:-[a-z]+)*)(?![\w/-])")


@lru_cache(maxsize=32)  # a member that is not ready says why again and again
def as_keywords(message: str) -> str:
    """Rewrite the options in a message as an embedded member's keywords: `--data-dir` becomes `data_dir`."""

    def keyword(found: re.Match[str]) -> str:
        dashes, name = found.groups()
        if name not in BY_NAME:
            return "config" if dashes and name == "config" else found[0]
        return BY_NAME[name].attribute + ("=True" if dashes and BY_NAME[name].read in (flag, flag_or_auto) else "")

    return _MENTION.sub(keyword, message)
