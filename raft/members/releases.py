"""The message with which the replicas of a typed machine agree on the code in force (contract T5).

Its content is opaque to the core; see `quorate.typed.releases`.
"""

from ..messages import Message

REPORT, PLAN, RESULTS = KINDS = (0, 1, 2)
PROVISIONAL = "this member's state is provisional, because it has not run the code in force"
MAX_LABEL_BYTES = 128  # of a release; any commit hash or image tag fits


class ReleaseNote(Message):
    """A replica's report to the leader, or the leader's plan, or the checksums of its latest results."""

    __slots__ = FIELDS = ("sender", "term", "kind", "content")
    handler = "on_release_note"

    def __init__(self, sender: str, term: int, kind: int, content: bytes) -> None:
        self.sender = sender
        self.term = term
        self.kind = kind
        self.content = content

    def _body_problem(self) -> "str | None":
        is_valid = type(self.kind) is int and self.kind in KINDS and type(self.content) is bytes
        return None if is_valid else "it must have a kind and a content"
