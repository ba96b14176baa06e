"""The results of the store's commands and queries."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

DONE = "done"
CONFLICT = "conflict"
INVALID = "invalid"
NO_LEASE = "no lease"
CROWDED = "crowded"
COMPACTED = "compacted"


class Result:
    """The result of a command or a query.

    Attributes:
        outcome: `DONE`; `CONFLICT`: a cas found an unexpected value, and changed nothing; `INVALID`: the bytes were not
            a command, or the store is full (see `kv_quota.FULL`), and nothing was changed; `NO_LEASE`: the lease does
            not exist, or has expired or been revoked; `CROWDED`: there are too many leases, and nothing was changed;
            `COMPACTED`: the requested changes are no longer kept.
        value: the value found by a get or a delete, or the current value after a failed cas; None if the key is absent.
            For other commands and queries, see `KeyValue.apply` and `read`. `result_codec` can always encode it.
        problem: why the command was invalid, else None.
    """

    __slots__ = ("outcome", "problem", "value")

    def __init__(self, outcome: str, value: "Any" = None, problem: "str | None" = None) -> None:
        self.outcome = outcome
        self.value = value
        self.problem = problem

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, Result)
            and self.outcome == other.outcome
            and self.value == other.value
            and self.problem == other.problem
        )

    def __hash__(self) -> int:
        return len(self.outcome)

    def __repr__(self) -> str:
        return f"Result({self.outcome!r}, {self.value!r}, {self.problem!r})"
