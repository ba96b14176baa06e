"""Planted bugs in schedules (contract H13). The simulator finds them all."""

from .mutation import in_package


def _bug(name, file, before, after):
    return in_package("quorate/member", name, file, before, after, "tests/workers/test_schedules.py")


SCHEDULES = (
    _bug("a tick that stops early counts as finished", "ticks/runner", "= lost.was_seen", "= False"),
    _bug("an unfinished tick is coalesced", "schedule", '"all" and not planned.has_begun:', '"all":'),
    _bug("ticks are coalesced against the policy", "schedule", 'self._missed != "all" and not', "not"),
    _bug("missed ticks run against the policy", "schedule", 'self._missed == "none" or', "False or"),
    _bug("missed ticks are dropped against the policy", "schedule", '_missed == "none" or', '_missed != "all" or'),
    _bug("a tick's lease ends before its holder knows", "ticks/claim", "ttl=TTL_S)", "ttl=TTL_S / 25)"),
    _bug("a tick's attempts are not counted", "ticks/scheduler", "attempts=found.attempts + 1", "attempts=1"),
    _bug("a stop uses up a tick's attempt", "ticks/claim", "attempts - 1, cut_offs", "attempts, cut_offs"),
    _bug("a tick that was fenced off is done", "ticks/claim", "if not await self._may_have_been_fenced():", "if True:"),
    _bug("a lost tick is not fenced off", "ticks/scheduler", "board.token() + 1", "board.token()"),
    _bug("the leader takes a raised token back", "ticks/steward", "owner.has_jobs and found.token > token:", "False:"),
)
