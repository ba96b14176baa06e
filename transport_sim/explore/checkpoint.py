"""Saves an exploration to a file, so that it can be resumed.

The file holds the digests of the visited worlds, and the worlds that are still queued. For the parts that make up
worlds (see `space.py`), it stores only how they were reached: the core recomputes them on load.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from hashlib import blake2b
from pathlib import Path

from quorate.raft.errors import PortableError
from quorate.system.atomic_file import replacing

from .bounds import Bounds, InvalidBounds

_MAGIC = b"quorate exploration 1\n"
_DIGEST_BYTES = 16


class Unusable(PortableError):
    """A checkpoint file does not hold an exploration that can be resumed."""

    def __init__(self, file: Path | None, problem: str) -> None:
        super().__init__(f"{file} cannot be resumed: {problem}")
        self.file = file
        self.problem = problem


@dataclass(frozen=True)
class Checkpoint:
    """An exploration saved to a file, from which it can be resumed.

    Attributes:
        bounds, jobs, symmetric: the settings of the exploration.
        depth, seconds: the progress so far.
        shares: the result of `Partition.saved` for each partition.
        file: the file from which the checkpoint was read.
    """

    bounds: Bounds
    jobs: int
    symmetric: bool
    depth: int
    seconds: float
    shares: list[bytes]
    file: Path | None = None


def write(file: Path, checkpoint: Checkpoint) -> None:
    """Write an exploration to a file, replacing it atomically.

    Raises:
        OSError: the file cannot be written; the previous one is unchanged.
    """
    header = {
        "bounds": checkpoint.bounds.as_object(),
        "jobs": checkpoint.jobs,
        "symmetric": checkpoint.symmetric,
        "depth": checkpoint.depth,
        "seconds": round(checkpoint.seconds, 3),
        "shares": [len(share) for share in checkpoint.shares],
    }
    parts = [_MAGIC, json.dumps(header).encode() + b"\n", *checkpoint.shares]
    digest = blake2b(digest_size=_DIGEST_BYTES)
    with replacing(file) as stream:
        for part in parts:
            digest.update(part)
            stream.buffer.write(part)
        stream.buffer.write(digest.digest())


def read(file: Path) -> Checkpoint:
    """Read a saved exploration.

    Raises:
        Unusable: the file is not a checkpoint, or is corrupt.
    """
    try:
        data = file.read_bytes()
    except OSError as error:
        raise Unusable(file, error.strerror or str(error)) from None
    if not data.startswith(_MAGIC):
        raise Unusable(file, "it is not the checkpoint of an exploration")
    body, digest = data[:-_DIGEST_BYTES], data[-_DIGEST_BYTES:]
    if blake2b(body, digest_size=_DIGEST_BYTES).digest() != digest:
        raise Unusable(file, "it is damaged; remove it to start again")
    end = body.index(b"\n", len(_MAGIC)) + 1
    header = json.loads(body[len(_MAGIC) : end])
    try:
        bounds = Bounds.of_object(header["bounds"])
    except InvalidBounds as error:
        raise Unusable(file, f"it was written by another version of Quorate: {error}") from None
    shares, at = [], end
    for length in header["shares"]:
        shares.append(body[at : at + length])
        at += length
    return Checkpoint(bounds, header["jobs"], header["symmetric"], header["depth"], header["seconds"], shares, file)


def check(checkpoint: Checkpoint, bounds: Bounds, jobs: int, symmetric: bool) -> None:
    """Check that a saved exploration has the requested settings.

    Raises:
        Unusable: the bounds or the number of processes differ.
    """
    for name, there in checkpoint.bounds.as_object().items():
        wanted = bounds.as_object()[name]
        if there != wanted:
            option = "--" + name.replace("_", "-")
            raise Unusable(checkpoint.file, f"it was created with {option} {there}, not {wanted}")
    if checkpoint.jobs != jobs:
        raise Unusable(checkpoint.file, f"it was created with --jobs {checkpoint.jobs}, not {jobs}")
    if checkpoint.symmetric != symmetric:
        raise Unusable(checkpoint.file, "it was created with a different setting for symmetry reduction")
