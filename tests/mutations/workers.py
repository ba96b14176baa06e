"""Planted bugs in attachment and takeover (contract H9 to H12)."""

from .mutation import in_package

_RANDOM, _SCRIPTED = "tests/workers/test_cases.py", "tests/workers/test_scripted.py"
_COPIES = "tests/workers/test_copies.py"
_COPYING = "tests/workers/drills/test_copying.py"
_SUCCESSION = "tests/workers/drills/test_succession.py"
_VISITS = "tests/workers/test_visitors.py"


def _bug(name, file, before, after, test=_RANDOM):
    return in_package("quorate/member/sharing", name, file, before, after, test)


WORKERS = (
    _bug("a copy that lags is read", "attachment", " and copy.index >= node.applied_index", ""),
    _bug("other code applies entries", "attachment", "if Edition(*node.edition).code != self._code:", "if False:"),
    _bug(
        "a process that never reads has a copy",
        "attachment",
        "_copying = Copying.UNWANTED",
        "_copying = Copying.WANTED",
    ),
    _bug(
        "two processes share a token",
        "owner",
        "tenure.end()  # the next process needs a greater token\n            tenure = None",
        "self.runner = None",
    ),
    _bug("jobs start before the others have returned", "owner", "return not is_busy and ", "return "),
    _bug("no entries are held for a restore", "owner", "self._feed.hold()", "pass", _COPYING),
    _bug("entries are held without a limit", "copies", " and self._held_bytes < MAX_HELD_BYTES", "", _COPYING),
    _bug("a copy is sent more than it can take", "copies", "if self.is_throttled or ", "if ", _COPYING),
    _bug("a copy repeats old comparisons", "copies", "min_index = None", "min_index = 0", _COPIES),
    _bug("an old restore ends a new snapshot", "copies", "if number == self._number:", "if True:", _COPIES),
    _bug("the youngest process runs the jobs", "owner", "chosen = min(", "chosen = max("),
    _bug("a report counts as contact", "owner", "current_ms=node.current_ms", "current_ms=self.readiness.at_ms"),
    _bug("starting last is a deploy", "editions", "self._holders_of(running, present)", "[]", _VISITS),
    _bug("a command deploys between two owners", "editions", "self._holders_of(last.edition, present)", "[]", _VISITS),
    _bug("a guest takes the member", "process", "process.settings.is_dev or ", "True or ", _SUCCESSION),
    _bug("a guest holds a deploy up", "process", " and not self.settings.is_guest", "", _SUCCESSION),
    _bug("a master holds a deploy up", "editions", " and each.role is not Role.MASTER", "", _SCRIPTED),
    _bug("the old owner takes the member back", "editions", " and self._is_handed_over:", " and False:", _SCRIPTED),
    _bug("a new owner is read in its replay", "process", "        if node.has_replayed:", "        if True:"),
    _bug("a process outlives its cluster", "clusters", "if not self._id:", "if True:", _SUCCESSION),
    _bug("a refused rollback fails old processes", "editions", "self._another_worked_last or ", "", _SCRIPTED),
    in_package(
        "quorate/runtime",
        "a watch waits for a member that is gone",
        "forwarding",
        "if kind == WATCH and",
        "if False and",
        _SCRIPTED,
    ),
)
