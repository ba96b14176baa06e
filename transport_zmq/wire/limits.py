"""Size and count limits for the wire protocols."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.raft.config import Config

from .rows import BATCH_ITEMS, FULL_BYTES, OVERHEAD_BYTES
from .rows import FULL_ITEMS as FULL_ITEMS

MIN_ITEMS = 65_536  # during a settings rollout, peers may send more items per frame than this member does

REQUEST_VALUES = 8  # a request's overhead beyond its query, as an equivalent number of values


@dataclass(frozen=True)
class Limits:
    """The size and connection limits of the peer transport.

    All members should have the same `Config`, and therefore the same limits.

    Attributes:
        frame_bytes: maximum size of a frame that is sent or accepted.
        frame_items: maximum number of messages and entries in a frame.
        queue_bytes: maximum size of the send queue of one channel to one peer; a single frame may exceed it.
        connections: maximum number of incoming connections; each member uses two.
    """

    frame_bytes: int
    frame_items: int
    queue_bytes: int
    connections: int = 1024

    @classmethod
    def of(cls, config: Config) -> Limits:
        """Return limits large enough for anything that a node with these settings sends."""
        largest = max(config.max_entry_bytes, config.max_append_bytes, config.snapshot_chunk_bytes)
        return cls(
            frame_bytes=FULL_BYTES + largest + OVERHEAD_BYTES,
            frame_items=max(MIN_ITEMS, FULL_ITEMS + 1 + config.max_append_entries),
            queue_bytes=2 * config.window_bytes,
        )


@dataclass(frozen=True)
class ClientLimits:
    """The limits of the client port, which bound the node's memory use.

    Attributes:
        frame_bytes: maximum size of a frame; larger ones are refused.
        frame_requests: maximum number of requests in a frame; clients send at most `BATCH_ITEMS`, each with a trace
            context, and a preface.
        frame_values: maximum number of values in all queries of a frame, see `raft.machines.result_codec.Budget`. Each
            request after the first counts as `REQUEST_VALUES`. Decoding a frame blocks all other work, for up to 10 ms.
        requests: maximum number of pending requests of one client.
        request_bytes: maximum size of the pending requests of one client; a single request may exceed it.
        all_requests, all_request_bytes: the same limits for all clients together, plus the reserve of a `SharedLimit`.
        answer_bytes: once this many bytes of answers are queued for a client, it gets errors instead of results. After
            the same amount of errors, further answers are dropped.
        all_answer_bytes: once this many bytes are held for clients that are not reading, those that have been stalled
            longest are disconnected.
        watches: maximum number of watches of one client; they count as requests too.
        all_watches: the same limit for all clients together.
        clients: maximum number of clients with pending requests or answers.
        connections: maximum number of connected clients.
        member_watches: maximum number of watches of all embedded members' processes together, which the two limits for
            clients do not count. It is below `requests`, so that a process can still make the write that they wait for.
    """

    frame_bytes: int
    frame_requests: int = 2 * BATCH_ITEMS + 1
    frame_values: int = 8192
    requests: int = 4096
    request_bytes: int = 8 * 1024 * 1024
    all_requests: int = 65_536
    all_request_bytes: int = 64 * 1024 * 1024
    answer_bytes: int = 8 * 1024 * 1024
    all_answer_bytes: int = 256 * 1024 * 1024
    watches: int = 128
    all_watches: int = 1024
    clients: int = 4096
    connections: int = 4096
    member_watches: int = 3072

    @classmethod
    def of(cls, config: Config) -> ClientLimits:
        """Return limits that allow every command that a node with these settings accepts."""
        return cls(frame_bytes=FULL_BYTES + config.max_entry_bytes + OVERHEAD_BYTES)
