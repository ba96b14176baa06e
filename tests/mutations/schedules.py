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
    _bug(
        "a tick that raises is dropped",
        "ticks/claim",
        "return self.progress._replace(is_running=False)",
        "return self.schedule.finished(self.progress, has_failed=True)",
    ),
    _bug(
        "a tick raises without using an attempt",
        "ticks/claim",
        "return self.progress._replace(is_running=False)",
        "return self._refunded()._replace(is_running=False)",
    ),
    _bug("a tick that raises is retried at once", "ticks/claim", "await self._pause()", "pass"),
    _bug("a tick's pauses cost the next tick", "schedule", "/ 2 / 1000", "/ 1000 + 1"),
    _bug("raising in a stop uses a tick's attempt", "ticks/claim", "(self.is_stopping or self._is_o", "(self._is_o"),
    _bug("an outage takes a tick from its process", "ticks/claim", "if not await self._regain():", "if True:"),
    _bug("an outage uses a tick's attempt", "ticks/claim", " or self._was_regained or await self._regain()", ""),
    _bug("a later tick hides a failed one", "schedule", "claim.failures + has_failed", "int(has_failed)"),
)
