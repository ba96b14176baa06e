"""What a replica remembers about clusters, in a file that outlasts its data (contract M23, M25).

A *charter* is an operator's order to start one new cluster: it names the replica that starts it, and the clusters that
it replaces. `founding` is the command that issues one, and `renewal` the replica's side.
"""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from quorate.actors.log import logger
from quorate.actors.storage.ownership import CHARTER
from quorate.runtime.ports import Directory, RenewalFailed, Source


class Lineage(NamedTuple):
    """Where a cluster comes from. All are 0 or empty for one that no command has started.

    Attributes:
        cluster: its id; 0 on the replica that starts it, until that knows the id.
        charter: the id of its charter.
        replaces: the ids of the clusters and charters whose members must give up their data, and join it.
    """

    cluster: int = 0
    charter: int = 0
    replaces: tuple[int, ...] = ()

    @classmethod
    def decode(cls, fields: Any) -> Lineage:
        cluster, charter, replaces = fields
        return cls(int(cluster), int(charter), tuple(map(int, replaces)))


class Pledge(NamedTuple):
    """The charter that a replica has last agreed to.

    Attributes:
        founders: the incarnation and address of the replica that starts the cluster, and then those of all charters
            that this one has overruled. Any of them may have started one.
        overruled: the ids of those charters.
    """

    charter: int = 0
    founders: tuple[tuple[int, str], ...] = ()
    overruled: tuple[int, ...] = ()

    @classmethod
    def decode(cls, fields: Any) -> Pledge:
        charter, founders, overruled = fields
        checked = tuple((int(incarnation), str(address)) for incarnation, address in founders)
        return cls(int(charter), checked, tuple(map(int, overruled)))


class Order(NamedTuple):
    """A renewal of the data directory that is due before the member's next run; see `Directory.renew`."""

    incarnation: int
    source: Source
    address: str
    lineage: Lineage

    @classmethod
    def decode(cls, fields: Any) -> Order:
        incarnation, source, address, lineage = fields
        return cls(int(incarnation), Source(source), str(address), Lineage.decode(lineage))


class Record(NamedTuple):
    """The content of the file.

    Attributes:
        met: the id of the last cluster of its service that the replica has heard of, or 0.
        failure: why the last order could not be carried out, or "".
    """

    met: int = 0
    lineage: Lineage = Lineage()
    pledge: Pledge = Pledge()
    order: Order | None = None
    failure: str = ""

    def encode(self) -> str:
        return json.dumps(self._asdict())

    @classmethod
    def decode(cls, text: str) -> Record:
        """Return the record in a file. One that is missing or damaged has the empty record."""
        try:
            fields = json.loads(text)
            return cls(
                met=int(fields["met"]),
                lineage=Lineage.decode(fields["lineage"]),
                pledge=Pledge.decode(fields["pledge"]),
                order=fields["order"] and Order.decode(fields["order"]),
                failure=str(fields["failure"]),
            )
        except ValueError, TypeError, KeyError, RecursionError:
            return cls()


def carry_out_order(directory: Directory) -> None:
    """Renew a data directory if its record says so. Call this before anything else reads the directory."""
    file = directory.file(CHARTER)
    record = Record.decode(file.read())
    order = record.order
    if order is None:
        # A restart may have removed the cause of a failure. But that of a command shows that its pledge has ended.
        if record.failure and record.pledge.charter == record.lineage.charter:
            file.write_now(record._replace(failure="").encode())
        return
    try:
        directory.renew(order.incarnation, order.source, order.address, order.lineage.cluster)
    except RenewalFailed as error:
        logger.error("cannot start a new cluster, and keeps its data as it was: {}", error)
        record = record._replace(order=None, failure=str(error))
    else:
        record = Record(met=order.lineage.cluster, lineage=order.lineage, pledge=record.pledge)
    file.write_now(record.encode())
