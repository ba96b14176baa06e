"""Planted bugs in the work queue (contract Q1 to Q4)."""

from .mutation import in_package

_SIMULATED, _LOCAL = "tests/workers/test_queues.py", "tests/recipes/test_queue.py"


def _bug(name, file, before, after, test=_SIMULATED):
    return in_package("quorate/queues", name, file, before, after, test)


QUEUES = (
    _bug("a lost job is marked done", "worker", ".if_value(key + LEASE, self._name)", "", "tests/member/test_queue.py"),
    _bug("an abandoned job is marked done", "worker", "if error is None and (", "if False and ("),
    _bug("two workers claim one job", "worker", ".if_revision(ready.key, ready.revision)", ""),
    _bug("a job outlives its worker's lease", "worker", ", lease=keepalive.lease", ""),
    _bug("a failed job counts as done", "worker", "if error is None:", "if not is_interrupted:"),
    _bug("a job kills workers forever", "worker", "if ready.key == key and", "if False and"),
    _bug("a cancelled claim stays", "worker", "self._claimed = ready", "pass"),
    _bug("all workers compete", "worker", "line[: line.index(self._line_key)]", "[]"),
    _bug("a dead worker blocks the line", "worker", "ready if is_quiet else None", "None"),
    _bug("a lease on the next page is missed", "stored", "{page.next_key, *", "{*", _LOCAL),
    _bug("producers share a slot", "stored", ".if_absent(self._slot_key(slot))", "", _LOCAL),
)
