"""What a member does about its cluster's membership without an operator (docs/adr/0005).

`joining` bootstraps, joins and leaves; `yielding` stops a cluster that arose by accident; `absence` removes voters that
have been replaced. They use only the member's loop and ports, so the simulator runs them as they are.
"""

from __future__ import annotations

from quorate.actors.storage.ownership import JOINING, ORIGIN
from quorate.runtime.ports import Ports
from quorate.transport_zmq.wire.frame import Header
from quorate.transport_zmq.wire.reports import Report

from .absence import AbsentVoters
from .census import Census
from .joining import Joining
from .origin import Origin, Parts
from .yielding import Yielding


class Membership:
    """The parts of one member. Create it once the node has started, and before the node's first batch.

    Args:
        file: returns the file with a given name in the data directory.
        wall_s: returns the time of the wall clock.

    Attributes:
        tasks: the coroutine functions to run on the member's loop until the member stops.
    """

    def __init__(self, parts: Parts, ports: Ports) -> None:
        file = ports.directory.file
        self._parts = parts
        self._origin = Origin(parts, file(ORIGIN), lambda: ports.wall.wall_ms() / 1000)
        self._census = Census(parts, self._origin)
        self.joining = Joining(parts, self._census, file(JOINING))
        self._yielding = Yielding(parts, self._census, self._origin)
        self._absent = AbsentVoters(parts, self.joining)
        self.tasks = (self.joining.run, self._watch)

    def receive(self, header: Header, report: Report | None) -> None:
        """Handle a report, or the header of another frame that may be from another cluster."""
        if report is None:
            self._census.meet(header)
        else:
            self._census.receive(header, report)
            self._yielding.judge(header, report)

    async def _watch(self) -> None:
        while True:
            self._yielding.look()
            self._absent.look()
            await self._origin.save_or_wait(self._parts.settings.election_timeout_ms / 1000)
