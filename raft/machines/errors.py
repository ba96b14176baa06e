"""Encoding errors raised to users. MicroPython allows only one exception base, so there they are plain ValueErrors."""

from ..errors import ProposalRefused, UsageError

try:

    class _Usage(UsageError, ValueError):
        pass

    class _Refused(ProposalRefused, _Usage):
        pass

except TypeError:
    _Usage = _Refused = ValueError  # type: ignore[assignment, misc]


class OutOfBounds(_Refused):
    """A key or a value is not a bytes object, or is too short or too long; nothing was encoded.

    Attributes:
        field: "key", "value" or "expected".
        bound: a description of the allowed values.
    """

    def __init__(self, field: str, got: str, bound: str) -> None:
        super().__init__(f"the {field} is {got}; it must be {bound}")
        self.field = field
        self.bound = bound


class UnsupportedResult(_Usage):
    """The result cannot be encoded. The message names types only, so that it is the same on every member."""
