"""Reads the backups in a bucket, for `quorate backups` and for the commands that take a backup's URL."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

import click
from gevent import get_hub

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from quorate.runtime.bucket.archive import Archive
from quorate.runtime.bucket.head import Copy, DamagedHead, Head
from quorate.runtime.bucket.port import BucketError, BucketUnreachable
from quorate.runtime.errors import MissingLibrary
from quorate.runtime.options import Unreadable, optional_bucket

from .asking import UNAVAILABLE, fail
from .offline import DAMAGED, UNUSABLE, end, say
from .sizes import format_size

NAME_PARTS = 3  # of a backup's name, below the prefix
COLUMNS = ("", "time", "age", "size", "entry", "cluster", "URL")


def download(url: str) -> tuple[str, bytes]:
    """Return the URL and the content of a backup; for a prefix, of the one that its head names. Exits on failure."""
    prefix, *parts = url.rsplit("/", NAME_PARTS)
    copy = Copy.named("/".join(parts), 0)
    prefix = _valid_prefix(prefix if copy else url)
    with _opened_archive(prefix) as archive:
        copy = copy or _named_by_head(archive, prefix)
        return f"{prefix}/{copy.name}", run(archive.download(copy))


def list_backups(url: str, as_json: bool) -> None:
    """Print the backups under a prefix, even if its head is of no use. Exits on any failure."""
    prefix = _valid_prefix(url)
    head, problem = None, None
    with _opened_archive(prefix) as archive:
        try:
            head = run(archive.read_head())  # first, so that the list has the backup that it names
        except BucketUnreachable:
            raise
        except BucketError as error:
            problem = error
        listed = [_as_object(prefix, copy, head) for copy in run(archive.backups())]
    if head and head.backup and not any(each["newest"] for each in listed):
        problem = DamagedHead(f"its newest backup, {head.backup.name}, is missing")
    if listed and not as_json:
        _print_table(listed)
    if problem is not None:
        fail(type(problem)(f"{prefix}: {problem}"), as_json, _exit_code(problem), backups=listed)
    if as_json:
        click.echo(json.dumps({"ok": True, "backups": listed}))
    elif head is None:
        say(f"No cluster has used {prefix}.")
    elif head.backup is None:
        say(f"The present cluster of {prefix} has no backup yet.")
    else:
        say(f"* The newest backup {_completeness(head)}.")


def _valid_prefix(url: str) -> str:
    """Return a URL as the setting `bucket` takes it, or exit. The error does not quote it: it may have a password."""
    try:
        prefix = optional_bucket(url)
    except Unreadable:
        prefix = None
    if prefix is None:
        end(UNUSABLE, "the URL must be s3://BUCKET/PREFIX; the address of another store belongs in AWS_ENDPOINT_URL")
    return prefix


@contextmanager
def _opened_archive(prefix: str) -> Iterator[Archive]:
    """Yield the archive under a prefix, and exit if it cannot be read."""
    try:
        from quorate.runtime.bucket.s3 import S3Bucket
    except MissingLibrary as error:
        end(UNUSABLE, str(error))
    get_hub().NOT_ERROR += (KeyboardInterrupt,)  # or gevent prints Ctrl-C as an error, before it passes it on
    try:
        yield Archive(S3Bucket(prefix, GEVENT))
    except DamagedHead as error:
        end(DAMAGED, f"{prefix}: {error}; run `quorate backups {prefix}`, and give the URL of one backup")
    except BucketError as error:
        end(_exit_code(error), f"{prefix}: {error}")


def _exit_code(error: BucketError) -> int:
    if isinstance(error, DamagedHead):
        return DAMAGED
    return UNAVAILABLE if isinstance(error, BucketUnreachable) else UNUSABLE


def _named_by_head(archive: Archive, prefix: str) -> Copy:
    head = run(archive.read_head())
    if head is None:
        raise BucketError("no cluster has used this prefix; check the URL")
    if head.backup is None:
        raise BucketError(f"its cluster has no backup yet; `quorate backups {prefix}` lists any of earlier ones")
    age = _duration(_age_s(head.backup))
    say(f"{prefix}: the newest backup is from {_time(head.backup)}, {age} ago. It {_completeness(head)}.")
    return head.backup


def _as_object(prefix: str, copy: Copy, head: Head | None) -> dict[str, Any]:
    is_named = head is not None and head.backup is not None and head.backup.name == copy.name
    return {
        "time": _time(copy),
        "age_s": _age_s(copy),
        "bytes": copy.size_bytes,
        "index": copy.index,
        "cluster": copy.root,
        "url": f"{prefix}/{copy.name}",
        "newest": is_named,
        "complete": head is not None and is_named and head.is_complete,
    }


def _print_table(listed: list[dict[str, Any]]) -> None:
    """Print one line for each backup, however narrow the terminal is, so that a URL can be copied."""
    rows = [COLUMNS, *map(_row, listed)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        click.echo("  ".join(map(str.ljust, row, widths)).rstrip())


def _row(backup: dict[str, Any]) -> tuple[str, ...]:
    star = "*" if backup["newest"] else ""
    age, size = _duration(backup["age_s"]), format_size(backup["bytes"])
    return star, backup["time"], age, size, f"{backup['index']:,}", str(backup["cluster"]), backup["url"]


def _completeness(head: Head) -> str:
    if head.is_complete:
        return "is complete: its cluster has stopped, and it has every acknowledged write"
    return "is not complete: its cluster runs or was killed, and it lacks any later writes"


def _time(copy: Copy) -> str:
    return f"{datetime.fromtimestamp(copy.taken_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"


def _age_s(copy: Copy) -> float:
    return max(0.0, round(time.time() - copy.taken_ms / 1000, 3))  # the leader's clock may be ahead


def _duration(seconds: float) -> str:
    return str(timedelta(seconds=int(seconds)))
