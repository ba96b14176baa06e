"""`quorate backups`: list the backups in a bucket."""

from __future__ import annotations

import os

import click

from quorate.cli.options import JSON

VARIABLE = "QUORATE_BUCKET"


@click.command("backups", short_help="List the backups in a bucket.")
@click.argument("url", required=False)
@JSON
def command(url: str | None, as_json: bool) -> None:
    """List the backups under URL, which is s3://BUCKET/PREFIX; by default, QUORATE_BUCKET.

    \b
      quorate backups s3://my-bucket/tickets

    The oldest comes first. A star marks the newest backup of the prefix's present cluster, which quorate verify and
    quorate restore take if they are given only the prefix. They also take the URL of any backup in the list.

    A cluster that continues from a complete backup keeps its number in this list, and a restored one gets a new number.
    Credentials, the region and AWS_ENDPOINT_URL are taken as AWS's tools take them. This needs the extra bucket.

    \b
    Exit codes:
      0  listed, even if there is no backup
      1  listed, but head.json is damaged or missing, or the backup that it names is missing
      2  usage error, the store refuses the request, or a newer version of Quorate wrote head.json
      3  the store is unreachable
    """
    url = url or os.environ.get(VARIABLE, "").strip()
    if url.lower() in ("", "off"):
        raise click.UsageError(f"give the URL of a bucket and a prefix, or set {VARIABLE}")
    from .bucket_reading import list_backups  # imported lazily: it is slow to load

    list_backups(url, as_json)
