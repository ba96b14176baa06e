"""Planted bugs in guests (contract H14). Random runs find them all."""

from .mutation import in_package


def _bug(name, before, after):
    return in_package("quorate/member/guests", name, "visit", before, after, "tests/workers/test_guest_cases.py")


GUESTS = (
    _bug("a member that lags admits a guest", "if node.applied_index < index:", "if False:"),
    _bug("a guest stays with a silent member", "self._silent_ticks += 1", "pass"),
    _bug("a guest takes the member's clock for its own", "changes[name] += self._offset_ms", "pass"),
)
