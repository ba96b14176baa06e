"""Planted bugs in schedules (contract H13)."""

from .mutation import in_package


def _bug(name, before, after):
    return in_package("quorate/member", name, "schedule", before, after, "tests/workers/test_schedules.py")


SCHEDULES = (
    _bug("a tick that stops early counts as finished", "if not lead.lost:  # otherwise", "if True:  # otherwise"),
    _bug("an unfinished tick is coalesced", '"all" and not planned.has_begun:', '"all":'),
    _bug("ticks are coalesced against the policy", 'self._missed != "all" and not', "not"),
    _bug("missed ticks run against the policy", 'self._missed == "none" and', "False and"),
    _bug("missed ticks are dropped against the policy", 'self._missed == "none" and', 'self._missed != "all" and'),
    _bug("a successor does not wait for the record", "grace_s = GRACE_S", "grace_s = 0"),
)
