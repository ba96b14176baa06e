"""The ids of task results."""

from __future__ import annotations

import hashlib
import re
from typing import NamedTuple

NONCE_LENGTH = 12
NO_JOB = "0" * 28  # in an id that was issued before the store had named the job; the nonce then leads to it

_LABEL = r"[\w-]{1,23}"  # Django promises ids of fewer than 64 characters
_ID = re.compile(rf"([0-9a-f]{{28}})(\w{{{NONCE_LENGTH}}})({_LABEL})", re.ASCII)


class ResultId(NamedTuple):
    """The parts of a result's id, with which any release can find the task, whichever queues it has."""

    job: str
    nonce: str
    label: str

    @classmethod
    def parse(cls, text: str) -> ResultId | None:
        match = _ID.fullmatch(text)
        return None if match is None else cls(*match.groups())

    def __str__(self) -> str:
        return "".join(self)


def label_of(name: str) -> str:
    """Return a name as it is if it fits an id and a URL, and otherwise its start and a hash."""
    if re.fullmatch(_LABEL, name, re.ASCII):
        return name
    start = re.sub(r"\W", "_", name[:14], flags=re.ASCII)
    return f"{start}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"
