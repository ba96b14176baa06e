"""The message with which the replicas of a typed machine agree on the code in force (contract T5).

Its content is opaque to the core; see `quorate.typed.releases`.
"""

from ..messages import Message

REPORT, PLAN, RESULTS, PRESENT, WHICH_PARTS, PARTS = KINDS = (0, 1, 2, 3, 4, 5)
PROVISIONAL = "this member's state is provisional, because it has not run the code in force"
SWITCH_PENDING = "a switch between releases is pending"  # in a refusal; a colon and the cause follow
MAX_LABEL_BYTES = 128  # of a release; any commit hash or image tag fits


class ReleaseNote(Message):
    """A replica's report to the leader, or the leader's plan, or the checksums of its latest results.

    A replica sends nothing in a term that it has not stored, so to a leader a stalled disk would look like a crash.
    From `TRANSACTION_LEVEL` on, such a replica answers each plan with `PRESENT`, which has the plan's term and promises
    nothing. From that level on, replicas with different releases also ask each other in which parts they differ.
    """

    __slots__ = FIELDS = ("sender", "term", "kind", "content")
    handler = "on_release_note"

    def __init__(self, sender: str, term: int, kind: int, content: bytes) -> None:
        self.sender = sender
        self.term = term
        self.kind = kind
        self.content = content

    @property
    def binds_term(self) -> bool:  # type: ignore[override]
        """A plan must also reach a candidate that cannot store its next term."""
        return self.kind not in (PLAN, PRESENT)

    def _body_problem(self) -> "str | None":
        is_valid = type(self.kind) is int and self.kind in KINDS and type(self.content) is bytes
        return None if is_valid else "it must have a kind and a content"
