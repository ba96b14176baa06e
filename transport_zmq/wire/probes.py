"""Probes, by which a member proves that it is at an address before others rely on it (contract M11).

A *probe* has no messages and no address, and a nonce in place of the incarnation. Releases that predate probes ignore
it. An *answer* goes only to the sender of a probe, so those releases never receive one. An answer's body is a sequence
of headers: the probe's header, then one header for each member whose address is forwarded. Both kinds of frame may be
lost.

A member that knows no leader also sends a probe with the nonce `LEADERLESS` when it connects. Its followers, if it had
any, then know that it has restarted (E13). To earlier releases this is a probe like any other.
"""

from __future__ import annotations

from quorate.actors.address_book import MAX_PEERS, Proven
from quorate.transport_zmq.refusal import TOO_MANY, Refusal

from .frame import MAX_HEADER_BYTES, PEER, Header, split
from .rows import END

ANSWER = 5  # frame kind
LEADERLESS = 2**64 - 1


def probe(member: str, receiver: str, cluster: int, nonce: int) -> bytes:
    """Return an address probe frame. The nonce must not be 0, which denotes a request for trace contexts."""
    return Header(PEER, cluster, nonce, member, receiver).encode() + END


def is_probe(header: Header) -> bool:
    """Whether a frame without messages is a probe."""
    return bool(header.incarnation) and not (header.address or header.client_address)


def answer(header: Header, probe: Header, proven: Proven) -> bytes:
    """Return the answer to a probe."""
    rows = [Header(PEER, 0, incarnation, id, probe.sender, address) for id, (incarnation, address) in proven.items()]
    return b"".join(each.encode() for each in (header, probe, *rows[:MAX_PEERS]))


def read_answer(body: memoryview) -> tuple[int, Proven]:
    """Return the nonce and the proven addresses in an untrusted body; raise `Refusal` if it is malformed."""
    rows: list[Header] = []
    while body or not rows:
        if len(rows) > MAX_PEERS:
            raise Refusal(TOO_MANY, f"more than {MAX_PEERS} addresses")
        head = bytes(body[:MAX_HEADER_BYTES])
        row, rest = split(head)
        rows.append(row)
        body = body[len(head) - len(rest) :]
    return rows[0].incarnation, {row.sender: (row.incarnation, row.address) for row in rows[1:]}
